//! Tests moving a running cluster to another quorum disk, and running without a quorum disk after
//! the operator confirms it.

use crate::fixtures::another_disk::kill;
use crate::world::{World, until};

#[test]
#[ignore = "slow"]
fn cluster_moves_to_another_disk_while_groups_run() {
    let mut world = World::cluster(&["a", "b", "c"]);
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();
    let before = world.wait_for_active_instance("web");
    // Node c misses the move.
    kill(&world, "c");

    let new = world.serve_another_disk("new");
    let go = ["cluster", "disk", new.disk.as_str()];
    let dry_run = || world.run("b", &[&go[..], &["--dry-run"]].concat()).done();
    assert_eq!(dry_run()["schema"], "log-plan/1");
    let moved = world.run("b", &go).done();
    assert_eq!(
        (&moved["changed"], &moved["before"]),
        (&true.into(), &world.disk.as_str().into())
    );
    assert_eq!(world.run("a", &go).done()["changed"], false);
    assert_eq!(dry_run()["changed"], false);
    assert_eq!(world.wait_for_active_instance("web"), before, "it runs on");
    world.run("a", &["config", "set", "apps/shop=open"]).done();

    // The node that was down restarts and finds the others.
    world.run("c", &["cluster", "start"]).done();
    until("c to use the new disk", || {
        let status = world.run("c", &["status"]).document;
        (status["disk"]["name"] == new.disk.as_str()).then_some(())
    });
    // The cluster depends only on the new disk.
    world.stop_disk();
    world.kill_host("a");
    until("another node to own the new disk", || {
        let status = world.run("b", &["status"]).document;
        let owner = status["owner"].as_str()?.to_owned();
        (owner != "a").then_some(())
    });
    let shop = world.run("b", &["config", "get", "apps/shop"]).done();
    assert_eq!(shop["values"]["apps/shop"], "open");
    assert_eq!(world.wait_for_active_instance("web"), before);
}
