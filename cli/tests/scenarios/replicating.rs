//! A user-defined replicated resource type in a real cluster.

use crate::fixtures::replicating::{
    MOCK_MIRROR_SCRIPT, add_replicated_resource, copies, was_program_called,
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
