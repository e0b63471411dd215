//! Disaster recovery, in which the operator chooses the authoritative replica.

use crate::world::{World, until, use_default_profile};
use std::os::unix::fs::FileExt;

#[test]
fn a_node_that_was_evicted_recovers_nothing() {
    let world = World::cluster(&["a", "b"]);
    world.kill_host("b");
    world.run("a", &["node", "evict", "b", "--yes"]).done();
    let (new, copy) = (
        world.serve_another_disk("new"),
        world.file("a/state/database"),
    );
    let from = format!("--from={}", copy.display());
    let recover = [
        "cluster",
        "recover",
        "--disk",
        &new.disk,
        &from,
        "--dry-run",
    ];
    until("the file of a to have the eviction", || {
        let reply = world.run("b", &recover).document.to_string();
        reply.contains("it was evicted").then_some(())
    });
    let refused = world.run("b", &[&recover[..5], &["--yes"]].concat());
    refused.refused(107, "it was evicted");
}

#[test]
fn cluster_recovers_a_lost_log_from_one_replica() {
    let world = World::cluster(&["a", "b"]);
    let run = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    run(&["config", "set", "apps/shop/open=yes"]).done();
    run(&["cluster", "recover", "--yes"]).refused(107, "the service is running on this machine");
    world.until_stored("a");
    world.kill_host("a");
    world.kill_host("b");
    let disk = std::fs::OpenOptions::new()
        .write(true)
        .open(world.file("disk"))
        .unwrap();
    disk.write_all_at(&vec![0; 1 << 20], 4096).unwrap();

    // The last owner's keys are still registered on the disk. Only the operator knows that this
    // owner will not return.
    run(&["cluster", "recover", "--yes"]).refused(107, "is registered on it");
    run(&["disk", "pr", "register", &world.disk, "--key", "0x1"]).done();
    run(&["disk", "pr", "clear", &world.disk, "--yes"]).done();
    let recovered = run(&["cluster", "recover", "--yes"]).done();
    assert_eq!(recovered["cluster"], "alpha");
    let shop = ["config", "get", "apps/shop/open"];
    assert_eq!(run(&shop).done()["values"]["apps/shop/open"], "yes");
    assert!(world.wait_for_active_instance("web").starts_with("a "));

    // Node b finds that its replica has a different history, and adopts the recovered history.
    // Requests on b wait until then.
    world.run("b", &["cluster", "start"]).done();
    world.until_healthy("b");
    run(&["config", "set", "apps/shop/open=no"]).done();
    let there = world.run("b", &shop).done();
    assert_eq!(there["values"]["apps/shop/open"], "no");
}

/// The quorum disk is restored from an older backup while every machine is off.
#[test]
fn restoring_an_old_quorum_disk_loses_no_change() {
    // This test waits for several takeovers.
    use_default_profile();
    let mut world = World::cluster(&["a", "b"]);
    let run = |world: &World, args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    // The disk's persistent state is in files next to its image.
    let files = || {
        let directory = world.file("disk").parent().unwrap().to_owned();
        let entries = std::fs::read_dir(directory).unwrap().map_while(Result::ok);
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        names
            .filter(|name| name.starts_with("disk"))
            .collect::<Vec<_>>()
    };
    let kept: Vec<(String, Vec<u8>)> = files()
        .into_iter()
        .map(|name| (name.clone(), std::fs::read(world.file(&name)).unwrap()))
        .collect();
    run(&world, &["group", "stop", "web"]).done();
    run(&world, &["config", "set", "apps/shop/open=yes"]).done();
    // A restarted node receives only the log records that it lacks, not the records before them.
    for host in ["b", "a"] {
        world.kill_host(host);
        world.run(host, &["cluster", "start"]).done();
    }
    world.kill_host("a");
    world.kill_host("b");
    let address = world.stop_disk();
    for (name, bytes) in kept {
        std::fs::write(world.file(&name), bytes).unwrap();
    }
    world.restart_disk(&address);

    let instances = world.instances("web");
    world.run("b", &["cluster", "start"]).done();
    run(&world, &["cluster", "start"]).done();
    let shop = run(&world, &["config", "get", "apps/shop/open"]).done();
    assert_eq!(shop["values"]["apps/shop/open"], "yes");
    let status = run(&world, &["status"]).document;
    assert_eq!(status["groups"][0]["state"], "stopped", "{status:#}");
    assert_eq!(world.instances("web"), instances, "it has run again");
}

/// qctl uses an empty disk without confirmation. The help must therefore not claim that an empty
/// disk requires confirmation.
#[test]
fn the_help_for_another_disk_says_when_yes_is_needed() {
    let mut qctl = std::process::Command::new(env!("CARGO_BIN_EXE_qctl"));
    let help = qctl.args(["cluster", "disk", "--help"]).output().unwrap();
    let help = String::from_utf8_lossy(&help.stdout).into_owned();
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(help.contains("Not needed for an empty"), "{help}");
}
