//! Machines are evicted, invited again and restored, and clusters are rebuilt.

use crate::fixtures::followed::cluster_with_web;
use crate::fixtures::secrets::{files_with, set, wait_for_only_value};
use crate::fixtures::witness::{join_witness, two_nodes, wait_for_voters};
use crate::world::{World, until};
use serde_json::json;
use std::fs;

fn wait_for_text(world: &World, host: &str, words: &str) -> String {
    until(words, || {
        Some(world.text(host, "status")).filter(|page| page.contains(words))
    })
}

fn key_of(world: &World, directory: &str) -> String {
    fs::read_to_string(world.file(directory).join("node.key")).unwrap()
}

fn with_witness() -> World {
    let world = two_nodes();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    world
}

fn create_hosted(world: &World) {
    let (address, profile) = (world.address("a"), &world.profile_option);
    let line = format!("cluster create alpha --name a --address {address} {profile}");
    world.run_line("a", &line).done();
}

#[test]
fn a_group_that_an_eviction_has_narrowed_is_reported_until_that_is_confirmed() {
    let world = World::cluster(&["a", "b"]);
    let create = "group create job --only a,b --prefer a -- sleep 1000";
    world.run_line("a", create).done();
    world.kill_host("b");
    let page = wait_for_text(&world, "a", "qctl node evict b");
    let (before, _) = page.split_once("qctl node evict b").unwrap();
    assert!(before.contains("invite --replaces b"), "{page}");

    let plan = world.run_line("a", "node evict b");
    plan.refused(107, "only=a,b of job becomes only=a");
    world.run_line("a", "node evict b --yes").done();
    let token = world.invite("a", &[]);
    world.join("c", "b", &token).done();
    wait_for_text(&world, "a", "qctl group set job only=a,NODE");
    assert_eq!(world.run_line("a", "status").code, 36);
    world.run_line("a", "group set job only=a").done();
    world.until_healthy("a");
}

#[test]
fn a_machine_that_gets_the_number_of_an_evicted_node_takes_over() {
    let world = World::cluster(&["a", "b"]);
    world.run_line("a", "node evict b --yes").done();
    world.join("c", "b", &world.invite("a", &[])).done();
    world.until_healthy("a");
    until("the admission to be complete", || {
        let keys = world.text("c", "config list nodes");
        (!keys.contains("admitted")).then_some(())
    });
    world.kill_host("a");
    until("the new node to own the disk", || {
        (world.run_line("c", "config set apps/taken=1").code == 0).then_some(())
    });
}

#[test]
fn an_evicted_node_ends_its_groups_and_deletes_their_secrets() {
    let world = World::cluster(&["a", "b"]);
    set(&world, "a", "db", "hunter-1").done();
    wait_for_only_value(&world, "b", "hunter-1");
    let create = "group create job --prefer b --secret db -- sleep 1000";
    world.run_line("a", create).done();
    let delivered = || files_with(&world.file("b/run"), "hunter-1");
    assert_eq!(delivered().len(), 1);
    world.run_line("a", "node evict b --yes").done();
    until("the secret to be deleted", || {
        delivered().is_empty().then_some(())
    });
}

#[test]
fn each_invitation_brings_one_new_key() {
    let world = World::cluster(&["a", "b"]);
    let mut keys = vec![key_of(&world, "b/etc")];
    for line in ["node leave b", "node evict b --yes"] {
        world.run_line("a", line).done();
        let token = world.invite("a", &[]);
        world.join("b", "a", &token).refused(107, "");
        assert_eq!(keys.last(), Some(&key_of(&world, "b/etc")));
        assert_eq!(world.join("b", "b", &token).done()["key"], "replaced");
        let key = key_of(&world, "b/etc");
        assert!(!keys.contains(&key));
        assert_eq!(world.join("b", "b", &token).done()["key"], "kept");
        assert_eq!(key_of(&world, "b/etc"), key);
        keys.push(key);
        world.until_healthy("a");
    }
}

#[test]
fn a_listed_machine_cannot_join_under_another_name() {
    let world = World::cluster(&["a", "b"]);
    let key = key_of(&world, "b/etc");
    world.run_line("a", "node leave b").done();
    let token = world.invite("a", &[]);
    world.join("b", "d", &token).refused(107, "or name it b");
    assert_eq!(key_of(&world, "b/etc"), key);
    assert_eq!(world.join("b", "b", &token).done()["key"], "replaced");
}

#[test]
fn a_witness_keeps_its_key_only_while_it_is_listed() {
    let world = with_witness();
    let key = key_of(&world, "c/etc/witness");
    let join = || join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    assert_eq!(join()["key"], "kept");
    let status = world.run_line("c", "status");
    status.refused(2, "is a witness of alpha");
    let leave = world.run_line("c", "witness leave --yes");
    leave.refused(107, "has used this witness");

    world.run_line("a", "witness remove c").done();
    assert_eq!(join()["key"], "replaced");
    assert_ne!(key_of(&world, "c/etc/witness"), key);
    wait_for_voters(&world, "a", &["a", "b", "c"]);
}

#[test]
fn a_destruction_releases_the_witness() {
    let world = with_witness();
    let destroyed = world.run_line("b", "cluster destroy --yes").done();
    assert_eq!(destroyed["witnesses"], json!(["c"]));
    assert!(!world.file("c/state/witness/quorum-disk").exists());
    create_hosted(&world);
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
}

#[test]
fn a_witness_that_has_missed_the_destruction_is_told_to_leave() {
    let world = with_witness();
    world.kill_host("c");
    wait_for_text(&world, "a", "does not respond");
    // Releasing a disk that does not respond may count as a failure.
    let destroyed = world.run_line("a", "cluster destroy --yes");
    if destroyed.code != 0 {
        destroyed.missed_its_goal("may still be registered");
    }
    create_hosted(&world);
    let token = world.invite("a", &["--witness"]);
    let refused = join_witness(&world, "c", &token);
    refused.refused(107, "still a witness of another cluster");
    let next = refused.document["error"]["next"].to_string();
    assert!(next.contains("qctl witness leave --yes"), "{next}");
    world
        .run_line("c", "witness leave")
        .refused(107, "would delete");
    world.run_line("c", "witness leave --yes").done();
    join_witness(&world, "c", &token).done();
}

#[test]
fn a_destruction_that_cannot_release_a_disk_ends_only_after_the_service() {
    let world = with_witness();
    // The owner still holds the disk of the witness, because it has not noticed the loss yet.
    world.kill_host("c");
    let destroyed = world.run_line("a", "cluster destroy --yes");
    assert!([0, 36].contains(&destroyed.code), "{}", destroyed.document);
    world.run_line("a", "status").refused(2, "not in a cluster");
    create_hosted(&world);
}

#[test]
fn a_destruction_names_what_it_deletes_and_leaves_the_next_cluster_no_baseline() {
    let world = cluster_with_web(&["a"], ":");
    set(&world, "a", "db", "hunter-1").done();
    let baseline = world.file("a/state/followed/web.service");
    until("a baseline", || baseline.exists().then_some(()));
    let plan = world.run_line("a", "cluster destroy --dry-run").done();
    assert_eq!(plan["secrets"], json!(["db"]));
    assert_eq!(plan["followed_files"][0]["resource"], "web.service");
    assert_eq!(plan["followed_files"][0]["newest_on"], "a");
    let page = world.text("a", "cluster destroy --dry-run");
    let (_, advice) = page.split_once("tail -n +2 saved-secrets/").unwrap();
    let (file, _) = advice.split_once(" | qctl secret set db").unwrap();
    let saved = fs::read_to_string(world.file("a/etc/secrets").join(file)).unwrap();
    assert!(saved.contains("hunter-1") && page.contains("cp -aT "));

    let key = key_of(&world, "a/etc");
    world.run_line("a", "cluster destroy --yes").done();
    let copy = world.file("a/state/copies/db/server");
    fs::create_dir_all(&copy).unwrap();
    fs::write(copy.join("history"), "9.9").unwrap();
    world.create("a", "alpha").done();
    assert!(!baseline.exists() && !copy.join("history").exists());
    assert_ne!(key_of(&world, "a/etc"), key);
}

#[test]
fn a_deleted_group_leaves_no_baseline() {
    let world = cluster_with_web(&["a"], ":");
    let baseline = world.file("a/state/followed/web.service");
    until("a baseline", || baseline.exists().then_some(()));
    world.run_line("a", "group delete web --yes").done();
    until("its deletion", || (!baseline.exists()).then_some(()));
}

/// Switches the machines off, and starts the nodes without their hosted disks.
fn restore_without_disks(world: &World, hosts: &[&str]) -> [crate::world::Watch; 2] {
    for node in ["a", "b"] {
        world.until_stored(node);
    }
    for host in hosts {
        world.kill_host(host);
        for name in ["state/quorum-disk", "state/witness/quorum-disk"] {
            let _only_one_exists = fs::remove_file(world.file(host).join(name));
        }
    }
    ["a", "b"].map(|node| world.serve(node))
}

#[test]
fn restored_machines_are_told_to_recover() {
    let world = with_witness();
    let _nodes = restore_without_disks(&world, &["a", "b", "c"]);
    let _witness = world.watch("c", &["witness", "serve"]);
    for node in ["a", "b"] {
        let page = wait_for_text(&world, node, "restored from backups");
        let (_, next) = page.split_once("NEXT").unwrap();
        assert!(next.contains("qctl cluster recover"), "{page}");
    }
    assert!(world.text("a", "why").contains("restored from backups"));

    // The explanation of a node does not replace the problem of the disks.
    world.kill_host("b");
    let page = until("the explanation of b", || {
        Some(world.text("a", "why")).filter(|page| page.starts_with("b is offline"))
    });
    assert!(page.contains("restored from backups"), "{page}");
}

#[test]
fn restored_nodes_without_a_witness_are_told_to_recover() {
    let world = two_nodes();
    wait_for_voters(&world, "a", &["a"]);
    let _nodes = restore_without_disks(&world, &["a", "b"]);
    wait_for_text(&world, "a", "restored from backups");
}
