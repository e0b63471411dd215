//! Destroying a cluster frees its disk.

use crate::fixtures::admission::create_line;
use crate::fixtures::destroying::assert_destroyed;
use crate::world::{World, until};

#[test]
#[ignore = "slow"]
fn a_node_that_is_off_must_be_evicted_first() {
    let world = World::cluster(&["a", "b"]);
    world
        .run_line("a", "group create web --only a -- sleep 1000")
        .done();
    world.kill_host("b");
    until("the node to be missed", || {
        (world.run_line("a", "status").document["nodes"][1]["state"] == "offline").then_some(())
    });
    world
        .run_line("a", "cluster destroy --yes")
        .refused(107, "b is not online");
    assert_eq!(
        world.run_line("a", "group show web").done()["groups"][0]["state"],
        "online"
    );
    world.run_line("a", "node evict b --yes").done();
    world.run_line("a", "cluster destroy --yes").done();
    assert_destroyed(&world, &["a"]);
}

#[test]
#[ignore = "slow"]
fn a_disk_whose_log_is_unreadable_stays_reserved() {
    let world = World::new();
    // The owner's SCSI-2 reservation hides the log from the command.
    let create = create_line(&world, &[&world.disk]) + " --mode scsi2";
    world.run_line("a", &create).done();
    let next = world.serve_another_disk("next");
    for line in ["cluster destroy", &format!("cluster disk {}", next.disk)] {
        let refusal = world.run_line("a", &format!("{line} --yes"));
        refusal.refused(107, "cannot determine which nodes");
        assert!(refusal.document.to_string().contains("--accept-old-writes"));
    }
    assert_eq!(world.run_line("a", "status").document["owner"], "a");
    let destroyed = world.run_line("a", "cluster destroy --yes --accept-old-writes");
    assert!(destroyed.done()["lost_nodes_unknown"].is_string());
}
