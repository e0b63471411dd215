//! A user-defined replicated resource type in a real cluster.

use crate::fixtures::replicating::{
    MOCK_MIRROR_SCRIPT, add_replicated_resource, copies, until_left_alone, was_program_called,
};
use crate::world::{World, until};
use serde_json::Value;

#[test]
#[ignore = "slow"]
fn a_stale_copy_is_promoted_only_when_an_operator_accepts_the_loss() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("b", args);
    run(&[
        "group", "create", "db", "--prefer", "a", "--", "sleep", "600",
    ])
    .done();
    add_replicated_resource(&world, MOCK_MIRROR_SCRIPT);
    let until_copies = |wanted: [&str; 2]| {
        until(wanted[1], || (copies(&world, "b") == wanted).then_some(()));
    };
    until_copies(["current", "current"]);
    assert!(was_program_called(&world, "b follow", r#""anew":false"#));
    assert!(was_program_called(&world, "a await", r#""nodes":["b"]"#));
    let shown = run(&["group", "show", "db"]).done();
    assert_eq!(shown["groups"][0]["next"], "b");
    assert_eq!(shown["copies"][0]["primary"], true);
    let exported = run(&["config", "export"]).done().to_string();
    assert!(exported.contains("standbys") && !exported.contains("current_at"));

    std::fs::write(world.file("cut"), "").unwrap();
    until_copies(["current", "catching-up"]);
    until("writes to go on", || {
        was_program_called(&world, "a lost", r#""awaited":[]"#).then_some(())
    });
    run(&["group", "move", "db", "b"]).refused(107, "b has no current copy");
    let plan = run(&["plan", "node-fails", "a"]).document;
    assert_eq!(plan["groups"][0]["to"], Value::Null);

    world.kill_host("a");
    until("the group to wait for its copy", || {
        let why = run(&["status"]).document["groups"][0]["why"].to_string();
        why.contains("a, which has the only current copy")
            .then_some(())
    });
    run(&["group", "start", "db"]).refused(36, "the only current copy");
    run(&["group", "start", "db", "--from", "b"]).refused(107, "permanently lost");
    run(&["group", "start", "db", "--from", "b", "--yes", "--dry-run"]).done();
    assert!(!was_program_called(&world, "b promote", ""));
    run(&["group", "start", "db", "--from", "b", "--yes"]).done();
    assert!(
        was_program_called(&world, "b demote", "") && was_program_called(&world, "b promote", "")
    );

    std::fs::remove_file(world.file("cut")).unwrap();
    let _a = world.serve("a");
    until_left_alone(&world, 0, "--from");
    run(&["group", "refill", "db", "--on", "a"]).refused(107, "may have writes that b lacks");
    assert!(!was_program_called(&world, "a follow", ""));
    run(&["group", "refill", "db", "--on", "a", "--yes"]).done();
    until_copies(["current", "current"]);
    assert!(was_program_called(&world, "a follow", r#""anew":true"#));
    run(&["group", "delete", "db", "--yes"]).done();
    until("both copies to be given up", || {
        let is_kept = |host| world.file(host).join("state/copies/db").exists();
        (!is_kept("a") && !is_kept("b")).then_some(())
    });
}
