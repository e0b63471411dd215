//! Tests that groups keep running, on the same node or another, whichever component fails.

use crate::world::{World, until};

#[test]
#[ignore = "slow"]
fn a_group_of_a_dead_node_runs_elsewhere_and_never_twice() {
    let world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();
    let before = world.wait_for_active_instance("web");
    assert!(before.starts_with("b "), "{before}");
    world.kill_host("b");
    let length = world.instances("web").len();
    until("the group to run elsewhere", || {
        (world.instances("web").len() > length).then_some(())
    });
    let after = world.wait_for_active_instance("web");
    assert!(after.starts_with("a "), "{after}");
    // Each instance must appear only once. An instance would appear again if its writes had
    // interleaved with another's.
    let mut instances = world.instances("web");
    let all = instances.len();
    instances.sort();
    instances.dedup();
    assert_eq!(instances.len(), all, "{instances:?}");
    let status = world.run("a", &["status"]);
    assert_eq!(
        (status.code, &status.document["nodes"][1]["state"]),
        (36, &"offline".into())
    );
}
