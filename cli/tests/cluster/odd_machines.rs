//! Faulty machines: a clone, a wrong clock and a full disk. The cluster reports the problem and its
//! remedy, and neither changes nor loses anything.

use crate::world::{Said, World, until};
use serde_json::Value;
use std::path::Path;

/// Copies a directory recursively.
fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (entry, to) = (entry.unwrap(), to);
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[test]
fn nobody_listens_to_a_copy_of_a_machine_and_its_service_runs_once() {
    let world = World::cluster(&["a", "b"]);
    world.create_witness("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();
    let runs = world.runs_on("web");
    assert!(runs.starts_with("b "), "{runs}");
    world.until_stored("b");
    for folder in ["etc", "state"] {
        copy(&world.file("b").join(folder), &world.file("c").join(folder));
    }
    // The clone has received a different address from its network, as is typical.
    let seat = world.file("c").join("state/seat.json");
    let text = std::fs::read_to_string(&seat).unwrap();
    let text = text.replace(&world.address("b"), &world.address("c"));
    std::fs::write(&seat, text).unwrap();
    let _copy = world.serve("c");

    let told = world.hears("a", "two machines speak as b");
    assert!(told.contains(&world.address("c")), "{told}");
    assert!(told.contains("let it join as a node of its own"), "{told}");
    let refused = world.run("c", &["config", "set", "apps/x=1"]);
    refused.refused(107, "is no node of alpha any more");
    world.run("b", &["config", "set", "apps/x=2"]).done();
    assert_eq!(world.runs_on("web"), runs);
    let on_b = |one: &String| one.starts_with("b ");
    let instances = world.instances("web");
    assert_eq!(instances.iter().filter(|one| on_b(one)).count(), 1);
}

/// Returns the first finding on a topic.
fn finding(said: &Said, what: &str) -> Value {
    let findings = said.document["findings"].as_array().unwrap().iter();
    let mut findings = findings.filter(|one| one["about"] == what);
    findings.next().unwrap().clone()
}

#[test]
fn clocks_that_are_years_apart_are_told_of_and_decide_nothing() {
    const THREE_YEARS: i64 = 3 * 365 * 24 * 3600;
    let world = World::new();
    world.shift_clock("b", -THREE_YEARS);
    world.create("a", "alpha").done();
    world.join("b", "b", &world.invite("a", &[])).done();
    let said = until("b to look at itself", || {
        let said = world.run("a", &["cluster", "check"]);
        (finding(&said, "clocks")["good"] == false).then_some(said)
    });
    let found = finding(&said, "clocks");
    let text = found["text"].as_str().unwrap();
    let seconds = text.strip_prefix("the clock of b is ").unwrap();
    let seconds = seconds.strip_suffix(" s behind this node's").unwrap();
    assert!((seconds.parse::<i64>().unwrap() - THREE_YEARS).abs() < 60);
    assert_eq!(found["next"], "timedatectl set-ntp true   (on both)");

    // Changes are still totally ordered, whichever node is the owner, and groups still move.
    world.create_witness("b", "web").done();
    for (number, node) in ["b", "a", "b"].into_iter().enumerate() {
        world.run(node, &["group", "move", "web", node]);
        assert!(world.runs_on("web").starts_with(node));
        let entry = format!("apps/x={number}");
        world.run(node, &["config", "set", &entry]).done();
    }
    world.kill_host("a");
    until("b to give orders", || {
        let said = world.run("b", &["config", "set", "apps/x=4"]);
        (said.code == 0).then_some(())
    });
    world.run("a", &["cluster", "start"]).done();
    until("a to know it", || {
        let said = world.run("a", &["config", "get", "apps/x"]);
        (said.document["values"]["apps/x"] == "4").then_some(())
    });
}

#[test]
fn a_node_with_a_full_disk_goes_on_and_has_everything_when_there_is_room_again() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("b");
    let Some(full) = world.serve_on_a_full_disk("b") else {
        return;
    };
    let text = "x".repeat(4000);
    world
        .run("a", &["config", "set", &format!("apps/text={text}")])
        .done();
    let told = world.hears("b", "No space left on device");
    assert!(told.contains("make room there"), "{told}");
    let get = || world.run("b", &["config", "get", "apps/text"]).done();
    assert_eq!(get()["values"]["apps/text"], text);
    // The node still works normally.
    world.create_witness("b", "web").done();
    world.run("a", &["group", "move", "web", "b"]);
    assert!(world.runs_on("web").starts_with("b "));

    full.make_room();
    world.hears("b", "is up to date again");
    assert!(full.has("database", &text));
}
