//! Tests a file system that a process outside its group is using. The tests are skipped unless
//! root, a loop device and mkfs.ext4 are available.

use crate::fixtures::mount::{create_files_group, unshare_mounts};
use crate::world::{World, until};
use std::process::{Child, Command, Stdio};

fn mounts() -> String {
    std::fs::read_to_string("/proc/thread-self/mounts").unwrap()
}

/// Starts a process outside the group that keeps the file system busy.
fn keep_file_system_busy(world: &World) -> Child {
    let mut user = Command::new("sh");
    user.args(["-c", "echo in; exec sleep 1000"])
        .current_dir(world.file("srv"));
    let mut user = user.stdout(Stdio::piped()).spawn().unwrap();
    std::io::Read::read_exact(user.stdout.as_mut().unwrap(), &mut [0; 2]).unwrap();
    user
}

#[test]
#[ignore = "slow"]
fn busy_mount_is_cleared_on_timeout_without_affecting_other_groups() {
    unshare_mounts();
    let world = World::cluster(&["a"]);
    let run_on_a = |args: &[&str]| world.run("a", args);
    world.create_workload("a", "web").done();
    let instance = world.wait_for_active_instance("web");

    let at = world.file("srv");
    let Some(_device) = create_files_group(&world, 8) else {
        return;
    };
    let mut user = keep_file_system_busy(&world);

    run_on_a(&["group", "stop", "files", "--wait=0"]).done();
    let who = format!("process {} (sleep)", user.id());
    until("the stop to name who is in the way", || {
        let shown = run_on_a(&["resource", "show", "files.disk"]).done();
        let why = shown["resources"][0]["why"].as_str()?.to_owned();
        why.contains(&who).then_some(())
    });
    assert!(!user.wait().unwrap().success(), "it is killed after that");
    until("the group to be stopped", || {
        let shown = run_on_a(&["group", "show", "files"]).done();
        (shown["groups"][0]["state"] == "stopped").then_some(())
    });
    // The file system is frozen when the stop is reported, and unmounted afterwards.
    until("nothing to be mounted there", || {
        (!mounts().contains(at.to_str().unwrap())).then_some(())
    });
    assert_eq!(world.wait_for_active_instance("web"), instance);
}

#[test]
#[ignore = "slow"]
fn unfenced_file_system_is_unmounted_before_the_next_node_mounts_it() {
    unshare_mounts();
    let world = World::cluster(&["a", "b"]);
    let Some(_device) = create_files_group(&world, 1) else {
        return;
    };
    let mut user = keep_file_system_busy(&world);
    world.run("a", &["group", "move", "files", "b"]).done();
    assert!(!user.wait().unwrap().success(), "it is killed before that");
    // Both nodes run on this machine. The new node's mount would therefore fail if the old node had
    // not unmounted yet.
    let mut events = world.watch("b", &["events", "--follow", "--of", "files.disk"]);
    loop {
        let event = events.next();
        let text = event["text"].as_str().unwrap();
        assert!(!text.contains("has failed"), "{text}");
        if text == "files.disk on b is online" {
            break;
        }
    }
    // The stop completes only once nothing is mounted.
    world.run("a", &["group", "stop", "files"]).done();
    assert!(!mounts().contains(world.file("srv").to_str().unwrap()));
}
