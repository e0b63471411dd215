//! Passwords and followed files are encrypted on the quorum disks, and that loses none of them.

use crate::fixtures::admission::wait_for_owner;
use crate::fixtures::followed::{cluster_with_web, wait_until_ready};
use crate::fixtures::secrets::files_with;
use crate::fixtures::witness::{join_witness, two_nodes, wait_for_voters};
use crate::world::{World, until};
use std::fs;

/// Runs web on a with a private file, which the log has.
fn cluster_with_private_file(hosts: &[&str]) -> World {
    let world = cluster_with_web(hosts, ":");
    world.wait_for_event("a", "are now encrypted");
    fs::write(world.file("etc/key"), "marked-file").unwrap();
    for host in hosts {
        until("the replica to have the file", || {
            files_with(&world.file(host).join("state/database"), "marked-file").pop()
        });
    }
    world
}

fn lose_files(world: &World, names: &[&str]) {
    for name in names {
        fs::remove_dir_all(world.file(name)).unwrap();
    }
    let _stopped = fs::remove_file(world.file("ready"));
}

fn assert_restored(world: &World) {
    wait_until_ready(world);
    assert_eq!(fs::read(world.file("etc/key")).unwrap(), b"marked-file");
}

#[test]
fn a_node_without_a_replica_takes_over_and_restores_an_encrypted_file() {
    let world = cluster_with_private_file(&["a", "b"]);
    let mut found = files_with(&world.file(""), "marked-file");
    found.retain(|file| {
        ["a", "b", "etc"]
            .iter()
            .all(|it| !file.starts_with(world.file(it)))
    });
    assert_eq!(found, [""; 0].map(std::path::PathBuf::from));
    world.kill_host("b");
    world.kill_host("a");
    lose_files(&world, &["etc", "var"]);
    for name in ["database", "database.last"] {
        let _may_be_absent = fs::remove_file(world.file("b/state").join(name));
    }
    let _service = world.serve("b");
    wait_for_owner(&world, "b");
    assert_restored(&world);
}

#[test]
fn a_recovery_from_one_node_restores_an_encrypted_file() {
    let world = cluster_with_private_file(&["a"]);
    world.until_stored("a");
    world.kill_host("a");
    lose_files(&world, &["etc", "var"]);
    let new = world.serve_another_disk("new");
    let recover = format!("cluster recover --yes --disk {}", new.disk);
    world.run_line("a", &recover).done();
    assert_restored(&world);
    assert!(files_with(&world.file("new"), "groups/web").pop().is_some());
    assert!(files_with(&world.file("new"), "marked-file").is_empty());
}

#[test]
fn a_node_without_the_key_starts_nothing_until_another_node_has_sent_it() {
    let world = cluster_with_private_file(&["a", "b"]);
    world.kill_host("b");
    world.kill_host("a");
    lose_files(&world, &["a/state/log-keys"]);
    fs::write(world.file("etc/key"), "marked-file").unwrap();
    let _first = world.serve("a");
    until("the missing key to be reported", || {
        let status = world.run("a", &["status"]).document;
        status["problems"]
            .to_string()
            .contains("a lacks the key")
            .then_some(())
    });
    assert!(!world.file("ready").exists());
    let _second = world.serve("b");
    assert_restored(&world);
    world.until_healthy("a");
    assert_eq!(
        fs::read_dir(world.file("a/state/log-keys"))
            .unwrap()
            .count(),
        1
    );
}

#[test]
fn a_recovery_replaces_a_key_that_no_node_has() {
    let world = cluster_with_private_file(&["a"]);
    world.until_stored("a");
    world.kill_host("a");
    lose_files(&world, &["a/state/log-keys", "etc", "var"]);
    let new = world.serve_another_disk("new");
    let recover = format!("cluster recover --yes --disk {}", new.disk);
    world.run_line("a", &recover).done();
    assert_restored(&world);
    until("the plain copies to be erased", || {
        files_with(&world.file("new"), "marked-file")
            .is_empty()
            .then_some(())
    });
}

#[test]
fn a_witness_with_a_lost_key_is_refilled_after_a_recovery() {
    let world = two_nodes();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    world
        .run_line("a", "config set apps/password=marked")
        .done();
    world.until_stored("b");
    world.kill_host("a");
    world.kill_host("b");
    lose_files(&world, &["a/state/log-keys", "b/state/log-keys"]);
    let _first = world.serve("b");
    until("the missing key to be reported", || {
        world
            .text("b", "status")
            .contains("lacks the key")
            .then_some(())
    });
    world
        .run_line("b", "cluster recover --yes --without a")
        .done();
    let _second = world.serve("a");
    world.until_healthy("b");
    wait_for_voters(&world, "b", &["a", "b", "c"]);
    assert!(
        world
            .text("a", "config get apps/password")
            .contains("marked")
    );
}
