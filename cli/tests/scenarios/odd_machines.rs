//! Tests faulty machines: a clone, a wrong clock and a full disk. The cluster must report the
//! problem and its remedy, without changing or losing anything.

use crate::world::{CommandOutput, World, until};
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

pub(crate) fn clone_host(world: &World, original: &str, clone: &str) {
    world.until_stored(original);
    for directory in ["etc", "state"] {
        copy(
            &world.file(original).join(directory),
            &world.file(clone).join(directory),
        );
    }
    // The clone has received a different address from its network, as is typical.
    let seat = world.file(clone).join("state/seat.json");
    let text = std::fs::read_to_string(&seat).unwrap();
    let text = text.replace(&world.address(original), &world.address(clone));
    std::fs::write(&seat, text).unwrap();
}

#[test]
fn cloned_node_is_ignored_and_its_group_runs_only_once() {
    let world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();
    let runs = world.wait_for_active_instance("web");
    assert!(runs.starts_with("b "), "{runs}");
    clone_host(&world, "b", "c");
    let _copy = world.serve("c");

    let reported = world.wait_for_event("a", "two machines claim to be b");
    assert!(reported.contains(&world.address("c")), "{reported}");
    assert!(
        reported.contains("join the cluster as a new node"),
        "{reported}"
    );
    let refused = world.run("c", &["config", "set", "apps/x=1"]);
    refused.refused(107, "is no longer a node of alpha");
    world.run("b", &["config", "set", "apps/x=2"]).done();
    assert_eq!(world.wait_for_active_instance("web"), runs);
    let on_b = |one: &String| one.starts_with("b ");
    let instances = world.instances("web");
    assert_eq!(instances.iter().filter(|one| on_b(one)).count(), 1);
}

/// Returns the first finding on a topic.
fn finding(outcome: &CommandOutput, topic: &str) -> Value {
    let findings = outcome.document["findings"].as_array().unwrap().iter();
    let mut findings = findings.filter(|one| one["about"] == topic);
    findings.next().unwrap().clone()
}

#[test]
fn large_clock_skew_is_reported_and_harmless() {
    const THREE_YEARS: i64 = 3 * 365 * 24 * 3600;
    let world = World::new();
    world.shift_clock("b", -THREE_YEARS);
    world.create("a", "alpha").done();
    world.join("b", "b", &world.invite("a", &[])).done();
    let outcome = until("b to look at itself", || {
        let outcome = world.run("a", &["cluster", "check"]);
        (finding(&outcome, "clocks")["good"] == false).then_some(outcome)
    });
    let found = finding(&outcome, "clocks");
    let text = found["text"].as_str().unwrap();
    let seconds = text.strip_prefix("the clock on b is ").unwrap();
    let seconds = seconds.strip_suffix(" s behind this node's clock").unwrap();
    assert!((seconds.parse::<i64>().unwrap() - THREE_YEARS).abs() < 60);
    assert_eq!(found["next"], "timedatectl set-ntp true   (on both)");

    // Changes are still totally ordered, whichever node is the owner, and groups still move.
    world.create_workload("b", "web").done();
    for (number, node) in ["b", "a", "b"].into_iter().enumerate() {
        world.run(node, &["group", "move", "web", node]);
        assert!(world.wait_for_active_instance("web").starts_with(node));
        let entry = format!("apps/x={number}");
        world.run(node, &["config", "set", &entry]).done();
    }
    world.kill_host("a");
    until("b to give orders", || {
        let outcome = world.run("b", &["config", "set", "apps/x=4"]);
        (outcome.code == 0).then_some(())
    });
    world.run("a", &["cluster", "start"]).done();
    until("a to know it", || {
        let outcome = world.run("a", &["config", "get", "apps/x"]);
        (outcome.document["values"]["apps/x"] == "4").then_some(())
    });
}

#[test]
fn node_with_a_full_disk_keeps_working_and_catches_up_later() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("b");
    let Some(full) = world.serve_on_a_full_disk("b") else {
        return;
    };
    let text = "x".repeat(4000);
    world
        .run("a", &["config", "set", &format!("apps/text={text}")])
        .done();
    let reported = world.wait_for_event("b", "No space left on device");
    assert!(reported.contains("free up space there"), "{reported}");
    let get = || world.run("b", &["config", "get", "apps/text"]).done();
    assert_eq!(get()["values"]["apps/text"], text);
    // The node still works normally.
    world.create_workload("b", "web").done();
    world.run("a", &["group", "move", "web", "b"]);
    assert!(world.wait_for_active_instance("web").starts_with("b "));

    let problem = format!(
        "b cannot store its state: {} is full",
        world.file("b/state").display()
    );
    for host in ["a", "b"] {
        crate::fixtures::health::wait_for_summary(&world, host, "degraded", &[&problem]);
    }
    let check = world.run("a", &["cluster", "check"]);
    assert_eq!(check.code, 36);
    assert_eq!(finding(&check, "nodes")["text"], problem);

    full.make_room();
    crate::fixtures::health::wait_for_summary(&world, "a", "healthy", &[]);
    world.wait_for_event("b", "is up to date again");
    assert!(full.file_contains("database", &text));

    // This time an append fails, and no later change prompts the repair.
    full.fill_again();
    let text = "y".repeat(8000);
    world
        .run("a", &["config", "set", &format!("apps/text={text}")])
        .done();
    crate::fixtures::health::wait_for_summary(&world, "a", "degraded", &[&problem]);
    full.make_room();
    until("the replica to be stored", || {
        full.file_contains("database", &text).then_some(())
    });
}

#[test]
fn a_relative_disk_name_is_resolved_for_the_service() {
    let world = World::new();
    let (address, profile) = (world.address("a"), &world.profile_option);
    let line = format!("cluster create alpha --name a --address {address} {profile} --yes");
    let mut create = world.text_command("a", &format!("{line} --disk emu:relative?nexus=a"));
    let created = create.current_dir(world.file("")).output().unwrap();
    assert!(created.status.success(), "{created:?}");
    assert_eq!(world.run_line("a", "status").document["owner"], "a");
}
