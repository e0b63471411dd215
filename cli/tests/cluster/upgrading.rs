//! Protocol levels and `cluster upgrade`. `tests/labs/mixed-lab` runs the same scenarios with a
//! released binary.

use crate::world::{World, until};
use quorum_core::level::Level;
use serde_json::{Value, json};

/// Creates a cluster of the nodes `a` and `b` at an earlier protocol level.
fn old_cluster(level: Level) -> World {
    let world = World::new();
    let address = format!("--address={}", world.address("a"));
    let disk = format!("--disk={}", world.disk);
    let level = format!("--level={level}");
    let create = [
        "cluster", "create", "alpha", "--name=a", &level, "--yes", &address, &disk,
    ];
    world.run("a", &create).done();
    world.join("b", "b", &world.invite("a", &[])).done();
    world
}

fn versions(world: &World, host: &str) -> Value {
    world.run(host, &["node", "list"]).done()["versions"].take()
}

#[test]
fn a_new_cluster_starts_at_the_programs_level() {
    let world = World::cluster(&["a", "b"]);
    let program = world.run("a", &["version"]).done();
    assert_eq!(program["version"], env!("CARGO_PKG_VERSION"));
    let plan = until("b to know the version of a", || {
        let plan = world.run("b", &["cluster", "upgrade"]).done()["versions"].take();
        plan["machines"][0]["version"].is_string().then_some(plan)
    });
    assert_eq!(plan["level"], program["level"]);
    for field in ["version", "commit", "level"] {
        assert_eq!(plan["machines"][0][field], program[field], "{field}");
    }
    assert_eq!(versions(&world, "b"), Value::Null);
    let again = world.run("b", &["cluster", "upgrade", "--yes"]).done();
    assert_eq!(again["changed"], false);
}

#[test]
fn the_upgrade_from_level_1_needs_consent_and_restarts_no_group() {
    upgrade_from(Level::ONE);
}

#[test]
fn the_upgrade_from_level_3_needs_consent_and_restarts_no_group() {
    upgrade_from(Level::THREE);
}

fn upgrade_from(level: Level) {
    let world = old_cluster(level);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");
    let fingerprint = || world.text("b", "config get nodes/a/fingerprint");
    let before = fingerprint();
    let status = until("a healthy cluster", || {
        let status = world.run("b", &["status"]);
        (status.code == 0).then_some(status.document)
    });
    assert_eq!(status["versions"]["upgrade_pending"], true);
    let check = world.run("b", &["cluster", "check"]).document.to_string();
    assert!(check.contains("qctl cluster upgrade"), "{check}");

    let upgrade = ["cluster", "upgrade", "--yes"];
    world
        .run("b", &upgrade[..2])
        .refused(107, "cannot be undone");
    world.run("b", &["cluster", "upgrade", "--dry-run"]).done();
    let by_hand = ["config", "set", "cluster/level=2"];
    world
        .run("b", &by_hand)
        .refused(107, "cannot be set directly");
    assert_eq!(versions(&world, "a")["level"], level.number());

    assert_eq!(world.run("b", &upgrade).done()["changed"], true);
    let raised = format!("raised the cluster's protocol level to {}", Level::NEWEST);
    world.wait_for_event("a", &raised);
    assert_eq!(versions(&world, "a"), Value::Null);
    assert_eq!(fingerprint(), before);
    world.join("c", "c", &world.invite("b", &[])).done();
    assert_eq!(world.wait_for_active_instance("web"), instance);
}

#[test]
fn a_node_that_is_off_blocks_the_upgrade() {
    let world = old_cluster(Level::ONE);
    world.kill_host("b");
    until("b to be missed", || {
        (versions(&world, "a")["machines"][1]["reachable"] == false).then_some(())
    });
    let upgrade = ["cluster", "upgrade", "--yes"];
    world.run("a", &upgrade).refused(107, "b is unreachable");
    world.run("a", &["node", "evict", "b", "--yes"]).done();
    assert_eq!(world.run("a", &upgrade).done()["changed"], true);
}

#[test]
fn a_group_under_an_old_monitor_is_shown_until_it_restarts() {
    let world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();
    let _service = world.upgrade("b");
    until("a healthy status that names the group", || {
        let status = world.run("a", &["status"]);
        let groups = &status.document["versions"]["machines"][1]["old_monitor_groups"];
        (status.code == 0 && *groups == json!(["web"])).then_some(())
    });
    world.run("a", &["group", "restart", "web"]).done();
    until("the note to end", || {
        versions(&world, "a").is_null().then_some(())
    });
}

#[test]
fn node_show_has_the_version() {
    let world = World::cluster(&["a"]);
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(
        world.run_line("a", "node show a").done()["program"]["version"],
        version
    );
    assert!(world.text("a", "node show a").contains(version));
}
