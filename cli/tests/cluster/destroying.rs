//! Destroying a cluster frees its disk.

use crate::fixtures::destroying::assert_destroyed;
use crate::world::{World, until};

#[test]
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
