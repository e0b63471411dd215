//! Every node reports the faults that any node has in using the quorum disk.

use crate::fixtures::path_health::{HOSTS, cluster_with_cables, until_all_report, until_healthy};

#[test]
fn a_silent_path_of_any_node_is_named_until_it_returns() {
    let (world, portal, cables) = cluster_with_cables();
    for (host, cable) in HOSTS.iter().zip(&cables) {
        cable.pull();
        let words = format!("{host} has lost the path {}", cable.address);
        until_all_report(&world, &words);
        let check = world.run("b", &["cluster", "check"]).document;
        assert_eq!(check["good"], false);
        assert!(check.to_string().contains(&words), "{check:#}");
        cable.plug_into(portal);
        until_healthy(&world);
        world.wait_for_event("a", &format!("{host} no longer reports the path"));
    }
}
