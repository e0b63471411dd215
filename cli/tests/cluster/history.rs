//! `qctl history` records each outage once, with the same entry on every node.

use crate::fixtures::history::{cluster_with_web_on_a, wait_for_entry};

#[test]
#[ignore = "slow"]
fn power_loss_of_the_whole_cluster_is_an_upper_bound() {
    let world = cluster_with_web_on_a();
    world.until_stored("a");
    world.kill_host("b");
    world.kill_host("a");
    world.run("a", &["cluster", "start"]).done();
    assert_eq!(
        wait_for_entry(&world, "a", "cluster-down")["bound"],
        "upper"
    );
}
