//! Tests moving a running cluster to another quorum disk, and running without a quorum disk after
//! the operator confirms it.

use crate::fixtures::another_disk::kill;
use crate::namespace::{run_in_namespace, shell};
use crate::world::{Target, World, until, use_default_profile};

#[test]
fn old_disk_redirects_a_returning_node_to_the_new_one() {
    let world = World::cluster(&["a", "b"]);
    world.run("a", &["config", "set", "apps/shop=open"]).done();
    kill(&world, "b");
    let new = world.serve_another_disk("new");
    world.run("a", &["cluster", "disk", &new.disk]).done();
    world
        .run("a", &["config", "set", "apps/shop=closed"])
        .done();
    world.kill_host("a");

    world.run("b", &["cluster", "start"]).done();
    let status = world.run("b", &["status"]).document;
    assert_eq!(status["disk"]["name"], new.disk.as_str());
    let shop = world.run("b", &["config", "get", "apps/shop"]).done();
    assert_eq!(shop["values"]["apps/shop"], "closed");
}

#[test]
fn a_disk_that_a_member_does_not_see_is_refused_with_its_name() {
    run_in_namespace(
        "another_disk::a_disk_that_a_member_does_not_see_is_refused_with_its_name",
        || {
            let world = World::with_networks(&["a", "b"]);
            let present = world.run("a", &["cluster", "disk", &world.disk]).done();
            assert_eq!(present["changed"], false);
            let new = Target::serve(&world.file("new"), "10.8.0.254:0");
            shell("ip -n b link set san down");
            // Wait until both nodes are members. A node on a busy machine may have stalled, and the
            // cluster does not query unreachable nodes.
            world.until_healthy("a");
            let refused = world.run("a", &["cluster", "disk", &new.disk]);
            refused.refused(107, "b did not find");
        },
    );
}

/// The owner may die at any step of the move to another quorum disk. The cluster must then continue
/// on one disk and keep all acknowledged changes.
#[test]
fn owner_crash_during_a_move_leaves_one_authoritative_disk() {
    // This test waits for several leases.
    use_default_profile();
    for (number, step) in [
        "quorum disk change",
        "is moving to another",
        "uses the quorum disk",
    ]
    .iter()
    .enumerate()
    {
        let world = World::cluster(&["a", "b"]);
        world.run("a", &["config", "set", "apps/shop=open"]).done();
        let new = world.serve_another_disk(&format!("new{number}"));
        let mut events = world.watch("a", &["events", "--follow"]);
        std::thread::scope(|scope| {
            // The command may fail because the disk has no owner. Repeating it waits for the new
            // owner.
            scope.spawn(|| {
                until("the cluster to go there", || {
                    let outcome = world.run("b", &["cluster", "disk", &new.disk]);
                    (outcome.code == 0).then_some(())
                });
            });
            while !events.next()["text"].as_str().unwrap().contains(step) {}
            world.kill_host("a");
        });
        let set = ["config", "set", "apps/shop=closed"];
        world.run("b", &set).done();
        // The old owner finds the new disk.
        world.run("a", &["cluster", "start"]).done();
        let shop = world.run("a", &["config", "get", "apps/shop"]).done();
        assert_eq!(shop["values"]["apps/shop"], "closed", "{step}");
    }
}

#[test]
fn one_node_runs_diskless_until_the_disk_returns() {
    // This test waits for several leases.
    use_default_profile();
    let mut world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world
        .run("a", &["cluster", "recover", "--no-disk", "--yes"])
        .refused(107, "already has an owner");
    world.until_stored("a");
    world.kill_host("a");
    world.kill_host("b");
    let address = world.stop_disk();

    world
        .run("a", &["cluster", "recover", "--no-disk"])
        .refused(107, "nothing would prevent another machine");
    let alone = world
        .run("a", &["cluster", "recover", "--no-disk", "--yes"])
        .done();
    assert_eq!(alone["node"], "a");
    assert!(world.wait_for_active_instance("web").starts_with("a "));
    let status = world.run("a", &["status"]);
    let problems = status.document["problems"].to_string();
    assert!(problems.contains("runs without it"), "{problems}");
    world.run("a", &["config", "set", "apps/shop=open"]).done();

    world.restart_disk(&address);
    world.wait_for_event("a", "is responding again");
    until("the disk to have its owner", || {
        let status = world.run("a", &["status"]).document;
        let alone = status["problems"].to_string().contains("runs without it");
        (status["owner"] == "a" && !alone).then_some(())
    });
    let shop = world.run("a", &["config", "get", "apps/shop"]).done();
    assert_eq!(shop["values"]["apps/shop"], "open");
    // The changes made in the meantime are on the disk, where the next owner finds them.
    world.run("b", &["cluster", "start"]).done();
    world.kill_host("a");
    until("b to own the disk", || {
        let status = world.run("b", &["status"]).document;
        (status["owner"] == "b").then_some(())
    });
    let shop = world.run("b", &["config", "get", "apps/shop"]).done();
    assert_eq!(shop["values"]["apps/shop"], "open");
}
