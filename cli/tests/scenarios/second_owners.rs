//! Boots, clones and rollbacks of the machines that host the quorum disks.

use crate::fixtures::disk_sets::{set_shop_value, until_owner};
use crate::fixtures::witness::{join_witness, two_nodes, wait_for_voters};
use crate::world::{World, until};
use serde_json::Value;
use std::fs;

/// Cuts a machine's power, and empties its runtime directory as a boot does.
fn power_off(world: &World, host: &str) {
    world.kill_host(host);
    fs::remove_dir_all(world.file(host).join("run")).unwrap();
}

fn condition(world: &World, host: &str, kind: &str) -> Option<Value> {
    let status = world.run(host, &["status"]).document;
    let mut conditions = status["conditions"].as_array()?.iter();
    conditions.find(|one| one["kind"] == kind).cloned()
}

/// Starts a's service, which would be the owner within this time if it did not wait.
fn assert_waits(world: &World, words: &str) {
    assert_ne!(world.run("a", &["cluster", "start", "--wait=4s"]).code, 0);
    let waits = condition(world, "a", "awaits-peer").expect("a waits");
    assert!(waits.to_string().contains(words), "{waits}");
}

#[test]
fn a_sole_voter_waits_after_a_boot_but_not_after_a_restart() {
    let world = two_nodes();
    wait_for_voters(&world, "a", &["a"]);
    world.until_stored("a");
    world.kill_host("b");
    world.kill_service("a");
    world.run("a", &["cluster", "start"]).done();

    power_off(&world, "a");
    assert_waits(&world, "has heard no other node");
    world.kill_service("a");
    assert_waits(&world, "has heard no other node");
    world.run("b", &["cluster", "start"]).done();

    world.kill_host("b");
    power_off(&world, "a");
    world.run("a", &["cluster", "start", "--alone"]).done();
}

#[test]
fn other_hardware_waits_for_the_operator_and_keeps_its_disk() {
    let world = World::new();
    let address = format!("--address={}", world.address("a"));
    let profile = &world.profile_option;
    let create = ["cluster", "create", "alpha", "--name=a", &address, profile];
    world.run("a", &create).done();
    set_shop_value(&world, "a", "open");
    let boot_as = |uuid: &str| {
        power_off(&world, "a");
        fs::write(world.file("a/product_uuid"), uuid).unwrap();
    };
    let until_stamped = |uuid: &str| {
        until("the stamp to have the UUID", || {
            let disk = fs::read(world.file("a/state/quorum-disk")).unwrap();
            String::from_utf8_lossy(&disk[..512])
                .contains(uuid)
                .then_some(())
        });
    };

    // A stamp without a UUID stays valid, and gets one.
    boot_as("first-board");
    world.run("a", &["cluster", "start"]).done();
    until_stamped("first-board");

    boot_as("second-board");
    assert_waits(&world, "may be a clone");
    world.run("a", &["cluster", "start", "--alone"]).done();
    until_stamped("second-board");
    boot_as("second-board");
    world.run("a", &["cluster", "start"]).done();
    assert!(!world.text("a", "events").contains("quorum-disk "));
}

#[test]
fn a_node_names_the_changes_that_a_rolled_back_witness_has_lost() {
    let world = two_nodes();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    world.until_stored("b");
    power_off(&world, "b");
    // A snapshot of the whole machine keeps the file's inode, and has the same change counts.
    let files = ["quorum-disk", "quorum-disk.count"];
    let files = files.map(|name| world.file("c/state/witness").join(name));
    let read = || files.each_ref().map(|file| fs::read(file).unwrap());
    // A snapshot shows one moment, and the owner still writes to the witness.
    let snapshot = until("a copy between two writes", || {
        Some(read()).filter(|copy| *copy == read())
    });
    set_shop_value(&world, "a", "only-on-a");
    world.until_stored("a");
    power_off(&world, "a");
    power_off(&world, "c");
    for (file, bytes) in files.iter().zip(snapshot) {
        fs::write(file, bytes).unwrap();
    }

    let _witness = world.watch("c", &["witness", "serve"]);
    world.run("b", &["cluster", "start"]).done();
    until_owner(&world, "b");
    world.run("a", &["cluster", "start"]).done();
    let lost = until("b to report the loss", || {
        condition(&world, "b", "changes-lost")
    });
    assert!(lost.to_string().contains("apps/shop"), "{lost}");
    let list = world.file("a/state/lost-changes");
    assert!(fs::read_to_string(&list).unwrap().contains("only-on-a"));

    world.kill_service("a");
    world.run("a", &["cluster", "start"]).done();
    until("a to report it again", || {
        condition(&world, "a", "changes-lost")
    });
    world.run("a", &["cluster", "start", "--from-disk"]).done();
    until("the report to end", || {
        (condition(&world, "b", "changes-lost").is_none() && !list.exists()).then_some(())
    });
}
