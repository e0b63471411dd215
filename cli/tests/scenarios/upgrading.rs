//! Protocol levels and `cluster upgrade`. The labs `upgrade.*` run the same scenarios with a
//! released binary.

use crate::fixtures::upgrading::{old_cluster, versions};
use crate::world::{World, until};
use serde_json::{Value, json};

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
fn a_node_that_is_off_blocks_the_upgrade() {
    let world = old_cluster();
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
