//! A user-defined replicated resource type in a real cluster.

use crate::fixtures::replicating::{
    MOCK_MIRROR_SCRIPT, add_replicated_resource, copies, until_left_alone, was_program_called,
};
use crate::world::{World, until};

/// Creates the group on `only`, with `script` as its replicated resource.
fn create_group(world: &World, script: &str, only: &str) {
    let run = |args: &[&str]| world.run("b", args).done();
    run(&[
        "group", "create", "db", "--only", only, "--", "sleep", "600",
    ]);
    run(&["group", "stop", "db"]);
    add_replicated_resource(world, script);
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
    until_left_alone(&world, 0, "may have writes that b lacks");
    run(&["group", "refill", "db", "--on", "a", "--yes"]).done();
    until_both_are_current(&world);
    assert!(was_program_called(&world, "a follow", r#""anew":true"#));
}

#[test]
fn copies_that_may_be_in_use_are_overwritten_only_by_a_restore() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("b", args);
    create_group(&world, &MOCK_MIRROR_SCRIPT.replace("$used", "null"), "a,b");
    let refusal = run(&["group", "start", "db"]).document.to_string();
    assert!(refusal.contains("may have other writes"), "{refusal}");
    run(&["group", "stop", "db"]).done();
    run(&["group", "restore", "db", "--on", "a", "--yes"]).done();
    until_both_are_current(&world);
}

#[test]
fn a_former_node_is_not_overwritten_when_it_is_added_again() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("b", args).done();
    create_group(&world, MOCK_MIRROR_SCRIPT, "a,b");
    run(&["group", "set", "db", "prefer=a"]);
    run(&["group", "start", "db"]);
    until_both_are_current(&world);
    // Consent for one refill does not last.
    run(&["group", "refill", "db", "--on", "b", "--yes"]);
    until("the refill", || {
        was_program_called(&world, "b follow", r#""anew":true"#).then_some(())
    });
    until_both_are_current(&world);
    run(&["group", "set", "db", "only=a"]);
    until("b to leave the group", || {
        let current = run(&["config", "get", "groups/db/current"]).to_string();
        let is_kept = world.file("b").join("state/copies/db").exists();
        (!is_kept && !current.contains(r#""b""#)).then_some(())
    });
    run(&["group", "set", "db", "only=a,b"]);
    until_left_alone(&world, 1, "no record of this copy");
}

#[test]
fn an_earlier_consent_does_not_overwrite_a_node_that_is_added_later() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("b", args);
    let script = MOCK_MIRROR_SCRIPT.replace("$used", "true");
    create_group(&world, &script, "a");
    run(&["group", "start", "db", "--from", "a", "--yes"]).done();
    run(&["group", "set", "db", "only=a,b"]).done();
    until_left_alone(&world, 1, "may have writes that a lacks");
    assert!(!was_program_called(&world, "b follow", ""));
    run(&["group", "refill", "db", "--on", "b", "--yes"]).done();
    until_both_are_current(&world);
}
