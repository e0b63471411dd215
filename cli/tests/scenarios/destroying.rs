//! Destroying a cluster frees its disk.

use crate::fixtures::destroying::assert_destroyed;
use crate::world::{World, until};
use serde_json::json;

#[test]
fn a_cluster_is_destroyed_from_any_node_and_its_disk_serves_a_new_one() {
    let world = World::cluster(&["a", "b", "c"]);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");

    let plan = world.run_line("b", "cluster destroy");
    plan.refused(107, "requires --yes");
    assert_eq!(plan.document["nodes"], json!(["a", "b", "c"]));
    assert_eq!(
        world.run_line("b", "cluster destroy --dry-run").done()["groups"],
        json!(["web"])
    );
    world
        .run_line("b", "cluster destroy beta --yes")
        .refused(107, "not beta");
    world.run_line("b", "group hold web").done();
    world
        .run_line("b", "cluster destroy --yes")
        .refused(107, "web is held");
    world.run_line("b", "group unhold web").done();
    assert_eq!(world.wait_for_active_instance("web"), instance);

    assert_eq!(
        world.run_line("b", "cluster destroy alpha --yes").done()["done"],
        true
    );
    let process = format!("/proc/{}", instance.split(' ').nth(1).unwrap());
    assert!(!std::path::Path::new(&process).exists());
    assert_destroyed(&world, &["a", "b", "c"]);

    world.create("c", "beta").done();
    world.join("a", "a", &world.invite("c", &[])).done();
}

#[test]
fn an_evicted_owner_that_was_lost_keeps_the_disk_from_being_released() {
    let world = World::cluster(&["a", "b"]);
    let plan = || world.run_line("b", "cluster destroy --dry-run").done();
    assert_eq!(plan()["lost_nodes"], json!([]));
    world.kill_host("a");
    until("the other node to take over", || {
        (world.run_line("b", "status").document["owner"] == "b").then_some(())
    });
    world.run_line("b", "node evict a --yes").done();
    assert_eq!(plan()["lost_nodes"][0]["node"], 1);
    let next = world.serve_another_disk("next");
    for line in ["cluster destroy", &format!("cluster disk {}", next.disk)] {
        let refusal = world.run_line("b", &format!("{line} --yes"));
        refusal.refused(107, "did not return");
    }
    let destroyed = world.run_line("b", "cluster destroy --yes --accept-old-writes");
    assert_eq!(destroyed.done()["lost_nodes"][0]["node"], 1);
}
