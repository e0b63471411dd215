//! A user-defined replicated resource type in a real cluster.

use crate::world::{World, until};
use serde_json::Value;

/// Each copy is represented by a file that contains the copy's role. A standby counts as absent
/// while the file `cut` exists.
pub(crate) const MOCK_MIRROR_SCRIPT: &str = r#"#!/bin/sh
cd "${0%/*}" || exit
input=$(cat)
[ "$QCTL_NODE" = a ] && other=b || other=a
role() { cat "role.$1" 2>/dev/null || echo apart; }
become() { echo "$1" >"new.$QCTL_NODE" && mv "new.$QCTL_NODE" "role.$QCTL_NODE"; }
case $1 in
current)
    link=absent
    [ "$(role $other)" != standby ] || [ -e cut ] || link=current
    echo "{\"copy\": {\"data\": \"whole\", \"role\": \"$(role "$QCTL_NODE")\", \"others\": {\"$other\": \"$link\"}}}"
    exit ;;
follow) become standby ;;
promote) become primary ;;
demote) become apart ;;
await | lost | start | stop) ;;
check) exit ;;
*) exit 3 ;;
esac
echo "$QCTL_NODE $1 $input" >>calls
"#;

fn copies(world: &World, host: &str) -> Vec<Value> {
    let status = world.run(host, &["status"]).document;
    let copies = status["copies"].as_array().cloned().unwrap_or_default();
    copies.iter().map(|copy| copy["state"].clone()).collect()
}

fn was_program_called(world: &World, begin: &str, input: &str) -> bool {
    let calls = std::fs::read_to_string(world.file("calls")).unwrap_or_default();
    let mut calls = calls.lines();
    calls.any(|call| call.starts_with(begin) && call.contains(input))
}

#[test]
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
    until_copies(["current", "current"]);
    assert!(was_program_called(&world, "a follow", r#""anew":true"#));
    run(&["group", "delete", "db", "--yes"]).done();
    until("both copies to be given up", || {
        let is_kept = |host| world.file(host).join("state/copies/db").exists();
        (!is_kept("a") && !is_kept("b")).then_some(())
    });
}

/// Creates the group on `only`, with `script` as its replicated resource.
fn create_group(world: &World, script: &str, only: &str) {
    let run = |args: &[&str]| world.run("b", args).done();
    run(&[
        "group", "create", "db", "--only", only, "--", "sleep", "600",
    ]);
    run(&["group", "stop", "db"]);
    add_replicated_resource(world, script);
}

pub(crate) fn add_replicated_resource(world: &World, script: &str) {
    let program = world.file("mirrored");
    if !program.exists() {
        std::fs::write(&program, script).unwrap();
        let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(&program, executable).unwrap();
    }
    let run = |args: &[&str]| world.run("b", args);
    let command = format!("command={}", program.display());
    until("the nodes to know that both can replicate", || {
        let added = run(&[
            "resource",
            "add",
            "db.data",
            "program",
            &command,
            "standbys=yes",
        ]);
        let message = added.document["error"].to_string();
        (!message.contains("has not confirmed")).then(|| added.done())
    });
}

fn until_both_are_current(world: &World) {
    until("two current copies", || {
        (copies(world, "b") == ["current", "current"]).then_some(())
    });
}

#[test]
fn a_group_that_is_created_again_needs_a_choice_between_its_copies() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("b", args);
    create_group(&world, MOCK_MIRROR_SCRIPT, "a,b");
    run(&["group", "start", "db"]).done();
    until_both_are_current(&world);
    run(&["group", "delete", "db", "--yes"]).done();
    std::fs::remove_file(world.file("calls")).unwrap();

    create_group(&world, MOCK_MIRROR_SCRIPT, "a,b");
    let refusal = run(&["group", "start", "db"]).document.to_string();
    assert!(refusal.contains("--from NODE --yes"), "{refusal}");
    for call in ["a promote", "b promote", "a follow", "b follow"] {
        assert!(!was_program_called(&world, call, ""), "{call}");
    }
    run(&["group", "start", "db", "--from", "b", "--yes"]).done();
    until_both_are_current(&world);
    assert!(was_program_called(&world, "a follow", r#""anew":true"#));
}

#[test]
fn an_earlier_consent_does_not_overwrite_a_node_that_is_added_later() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("b", args);
    let script = MOCK_MIRROR_SCRIPT.replace(r#"\"role\""#, r#"\"used\": true, \"role\""#);
    create_group(&world, &script, "a");
    run(&["group", "start", "db", "--from", "a", "--yes"]).done();
    run(&["group", "set", "db", "only=a,b"]).done();
    until("the copy to be left alone", || {
        let why = run(&["status"]).document["copies"][1]["why"].to_string();
        why.contains("may have writes that a lacks").then_some(())
    });
    assert!(!was_program_called(&world, "b follow", ""));
    run(&["group", "refill", "db", "--on", "b", "--yes"]).done();
    until_both_are_current(&world);
}
