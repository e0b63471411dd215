//! Tests groups and machines that leave, and that may come back later.

use crate::world::{CommandOutput, World, until};
use nix::pty::openpty;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Asserts that the change was committed but did not reach its goal.
#[track_caller]
fn assert_goal_not_reached(outcome: &CommandOutput, message: &str) {
    let error = &outcome.document["error"];
    let printed = error["message"].as_str().unwrap_or_default();
    assert!(printed.contains(message), "{:#}", outcome.document);
    assert_eq!((outcome.code, &error["outcome"]), (36, &"done".into()));
}

/// Creates a group that can run only on b.
fn create_group_pinned_to_b(world: &World, group: &str) {
    let script = "test $QCTL_NODE = b && exec sleep 1000";
    let create = ["group", "create", group, "--prefer", "b", "--", "sh", "-c"];
    let created = world.run("a", &[&create[..], &[script]].concat()).done();
    assert_eq!(created["result"], format!("{group} is online on b"));
}

/// Creates a group on b that finishes stopping only once the returned file exists.
fn create_slow_stopping_group(world: &World, group: &str) -> PathBuf {
    let file = world.file("stop");
    let script = format!(
        "trap 'until [ -e {} ]; do sleep 0.01; done; exit' TERM; while :; do sleep 0.01; done",
        file.display()
    );
    let create = ["group", "create", group, "--prefer", "b", "--", "sh", "-c"];
    world.run("b", &[&create[..], &[&script]].concat()).done();
    file
}

#[test]
fn a_move_that_ends_elsewhere_says_where_the_group_is_and_why() {
    let world = World::cluster(&["a", "b"]);
    create_group_pinned_to_b(&world, "web");
    // Without a node name, the owner chooses the destination.
    for to in [&["a"][..], &[]] {
        let moved = world.run("a", &[&["group", "move", "web"], to].concat());
        let why = "web is online on b; it is not on a: web is moving back to b, because it failed \
                   on a: service: it exited with status 1";
        assert_goal_not_reached(&moved, why);
    }

    let file = create_slow_stopping_group(&world, "db");
    let moved = std::thread::scope(|scope| {
        let moved = scope.spawn(|| world.run("a", &["group", "move", "db", "a"]));
        until("the group to be on its way", || {
            let shown = world.run("a", &["group", "show", "db"]).done();
            (shown["groups"][0]["state"] == "stopping").then_some(())
        });
        let back = ["group", "move", "db", "b", "--wait", "0"];
        world.run("b", &back).done();
        std::fs::write(&file, "").unwrap();
        moved.join().unwrap()
    });
    assert_goal_not_reached(&moved, "db is online on b; it is not on a: ");
    assert_goal_not_reached(&moved, "@b has since moved it to b");
}

#[test]
fn terminal_shows_what_a_change_waits_for() {
    let world = World::cluster(&["b"]);
    let file = create_slow_stopping_group(&world, "web");
    let terminal = openpty(None, None).unwrap();
    let mut stop = Command::new(env!("CARGO_BIN_EXE_qctl"))
        .args(["group", "stop", "web"])
        .env("QCTL_HOST_FILES", world.file("b"))
        .env("TERM", "xterm")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(terminal.slave)
        .spawn()
        .unwrap();
    let (mut screen, mut printed) = (File::from(terminal.master), String::new());
    while !printed.contains("waiting for web, which is stopping on b") {
        let mut bytes = [0; 256];
        let length = screen.read(&mut bytes).unwrap();
        printed.push_str(&String::from_utf8_lossy(&bytes[..length]));
    }
    std::fs::write(&file, "").unwrap();
    assert!(stop.wait().unwrap().success());
}

#[test]
fn pause_names_the_groups_that_cannot_move() {
    let world = World::cluster(&["a", "b"]);
    create_group_pinned_to_b(&world, "local");
    assert_eq!(world.run("a", &["group", "move", "local", "a"]).code, 36);
    // `node pause` must fail, so that a script that continues with `&& reboot` does not reboot.
    let paused = world.run("a", &["node", "pause", "b"]);
    let message = &paused.document["error"]["message"];
    assert_eq!(
        *message,
        "these groups cannot run elsewhere and are still on b: local"
    );
    assert_eq!(paused.code, 36);
}

/// Asserts that `host` joins on the first attempt.
fn assert_joins_at_once(world: &World, host: &str) {
    let token = world.invite("a", &[]);
    assert_eq!(world.join(host, host, &token).done()["node"], host);
    world.run("a", &["group", "move", "web", host]).done();
    assert!(world.wait_for_active_instance("web").starts_with(host));
}

/// Tries to join `host` to the cluster until it succeeds, which requires the host's last lease to
/// have expired.
fn retry_until_joined(world: &World, host: &str) {
    let token = world.invite("a", &[]);
    let joined = until("the machine to be let in again", || {
        let outcome = world.join(host, host, &token);
        (outcome.code == 0).then_some(outcome.document)
    });
    assert_eq!(joined["node"], host);
    world.run("a", &["group", "move", "web", host]).done();
    assert!(world.wait_for_active_instance("web").starts_with(host));
}

#[test]
fn departed_node_reports_leaving_and_rejoins_on_start() {
    let world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    // The quorum disk's owner leaves the cluster. This must not count as a failure.
    world.run("a", &["node", "leave"]).done();
    assert!(world.wait_for_active_instance("web").starts_with("b "));
    until("the node to have left", || {
        let problems = world.run("a", &["status"]).document["problems"].to_string();
        problems.contains("this machine has left").then_some(())
    });
    let stop = world.run("a", &["group", "stop", "web"]);
    assert_eq!(
        stop.document["error"]["message"],
        "this machine has left the cluster alpha"
    );
    let invited = world.run("a", &["cluster", "invite"]);
    invited.refused(107, "has left");
    let status = world.run("b", &["status"]).document;
    let problems = status["problems"].as_array().unwrap();
    assert!(!problems.contains(&"a is offline".into()), "{status:#}");

    world.run("a", &["cluster", "start"]).done();
    world.until_healthy("b");
    world.run("a", &["group", "move", "web", "a"]).done();
}

#[test]
fn a_node_that_left_or_was_evicted_joins_again_with_a_new_invitation() {
    let world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world.run("a", &["group", "move", "web", "b"]).done();

    world.run("b", &["node", "leave"]).done();
    assert!(world.wait_for_active_instance("web").starts_with("a "));
    assert_joins_at_once(&world, "b");

    world.run("a", &["node", "evict", "b", "--yes"]).done();
    assert_joins_at_once(&world, "b");

    // If a node is evicted while its service is down, it learns of the eviction from the other
    // nodes.
    world.run("a", &["group", "move", "web", "a"]).done();
    world.kill_host("b");
    world.run("a", &["node", "evict", "b", "--yes"]).done();
    retry_until_joined(&world, "b");
}

#[test]
fn replaced_machine_joins_as_a_new_node() {
    let world = World::cluster(&["a", "b"]);
    let token = world.invite("a", &["--replaces", "b"]);
    let early = world.join("c", "b", &token);
    early.refused(107, "the old b is online");
    let next = early.document["error"]["next"].to_string();
    assert!(next.contains("the same token"), "{next}");
    world.kill_host("b");
    until("the new machine to take the place of b", || {
        (world.join("c", "b", &token).code == 0).then_some(())
    });

    // The old machine still has b's node number, and learns which machine replaced it.
    let token = world.invite("a", &[]);
    until("it to join anew", || {
        let start = world.run("b", &["cluster", "start"]);
        start.refused(107, "no longer a node of alpha");
        until("its copy to name the new machine", || {
            let listed = world.run("b", &["config", "get", "nodes/b/addresses"]);
            let addresses = listed.document["values"]["nodes/b/addresses"].clone();
            (addresses == world.address("c")).then_some(())
        });
        // The old machine may not yet have persisted the fact that it was replaced.
        world.kill_host("b");
        (world.join("b", "old", &token).code == 0).then_some(())
    });
    let nodes = world.run("a", &["node", "list"]).done();
    assert_eq!(nodes["nodes"].as_array().unwrap().len(), 3);
}

#[test]
fn shutdown_with_a_held_group_reports_that_the_node_has_not_left() {
    let world = World::cluster(&["a", "b"]);
    world
        .run_line("a", "group create web --only b -- sleep 1000")
        .done();
    world.run_line("b", "group hold web").done();
    let shutdown = world.run_line("b", "node leave --shutdown").done();
    assert_eq!(shutdown["left"], false, "{shutdown}");
}
