//! Every node reports the faults that any node has in using the quorum disk.

use crate::fixtures::path_health::{cluster_with_cables, until_all_report, until_healthy};

#[test]
#[ignore = "slow"]
fn a_restarted_node_learns_of_a_lost_path_and_a_retired_one_is_no_fault() {
    let (world, _, cables) = cluster_with_cables();
    cables[0].pull();
    until_all_report(&world, "a has lost the path");
    world.kill_service("b");
    let _service = world.serve("b");
    until_all_report(&world, "a has lost the path");

    let status = world.run("a", &["status"]).document;
    let names = serde_json::json!({ status["disk"]["wwid"].as_str().unwrap(): world.disk });
    std::fs::write(
        world.file("a").join("state/disk-names.json"),
        names.to_string(),
    )
    .unwrap();
    until_healthy(&world);
}
