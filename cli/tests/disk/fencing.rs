//! Tests the fence agent as Pacemaker calls it, with parameters on standard input and the result in
//! the exit code.

use super::world::World;
use crate::shown::CliFixture as _;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output, Stdio};

impl World {
    /// Runs the agent on `host` through its `fence_qctl` link, with `lines` on standard input.
    fn fence(&self, host: &str, lines: &str) -> Output {
        let link = self.directory().join("fence_qctl");
        if !link.exists() {
            std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_qctl"), &link).unwrap();
        }
        // Only `list_in_pacemaker` provides a `crm_node`.
        let mut agent = Command::new(link)
            .env("PATH", self.directory())
            .env("QCTL_HOST_FILES", self.directory().join(host))
            .current_dir(self.directory())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let input = format!("devices=emu:q1?nexus={host},emu:q2?nexus={host}\n{lines}\n");
        agent
            .stdin
            .take()
            .unwrap()
            .write_all(input.as_bytes())
            .unwrap();
        agent.wait_with_output().unwrap()
    }

    /// Makes `crm_node --list` print these nodes.
    fn list_in_pacemaker(&self, nodes: &str) {
        let script = format!("#!/bin/sh\nfor node in {nodes}; do echo 1 $node member; done\n");
        let path = self.write("crm_node", script.as_bytes());
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Runs the agent and asserts its exit code and message.
    fn assert_fence_result(&self, host: &str, lines: &str, code: i32, expected: &str) {
        let output = self.fence(host, lines);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(
            output.status.code(),
            Some(code),
            "{host}: {lines}: {stderr}"
        );
        assert!(stderr.contains(expected), "{host}: {lines}: {stderr}");
    }
}

#[test]
fn nodes_are_unfenced_and_fenced_and_detect_it() {
    let world = World::new();
    for host in ["a", "b", "c"] {
        let on = format!("action=on\nnodename={host}\nport={host}\ncrm_feature_set=3.16.2");
        world.assert_fence_result(host, &on, 0, "");
        world.assert_fence_result(host, &on, 0, "");
    }
    world.assert_fence_result("a", "action=status\nplug=b", 0, "");
    world.assert_fence_result("a", "action=monitor", 0, "");
    world.assert_fence_result(
        "a",
        "# by fenced\naction=off\nplug=b",
        0,
        "may still be running",
    );
    // Fencing again is not an error, and affects no other node.
    world.assert_fence_result("c", "option=off\nport=b", 0, "");
    world.assert_fence_result("a", "action=status\nplug=b", 2, "");
    world.assert_fence_result("a", "action=STATUS\nplug=c", 0, "");
    world.assert_fence_result("c", "action=monitor", 0, "");
    for disk in ["q1", "q2"] {
        let (state, _) = world.document(&format!("disk pr status emu:{disk}?nexus=x"));
        assert_eq!(state["state"]["registrations"].as_array().unwrap().len(), 2);
        assert_eq!(state["state"]["reservation"]["type"], "we-ro");
    }
    // The fenced node reports that it is still alive, and cannot fence others.
    world.assert_fence_result(
        "b",
        "action=monitor",
        1,
        "fenced from emu:q1?nexus=b by another node, but is still running",
    );
    world.assert_fence_result("b", "action=off\nplug=a", 1, "fencing failed");
    world.assert_fence_result("a", "action=status\nplug=a", 0, "");
    world.assert_fence_result("b", "action=on\nplug=b", 0, "");
    world.assert_fence_result("b", "action=monitor", 0, "");
}

#[test]
fn two_nodes_that_fence_each_other_do_not_both_win() {
    let world = World::new();
    for host in ["a", "b"] {
        world.assert_fence_result(host, &format!("action=on\nplug={host}"), 0, "");
    }
    let codes = std::thread::scope(|scope| {
        let fence = |host: &'static str, victim: &'static str| {
            let world = &world;
            scope.spawn(move || {
                let output = world.fence(host, &format!("action=off\nplug={victim}"));
                output.status.code().unwrap()
            })
        };
        let (one, other) = (fence("a", "b"), fence("b", "a"));
        [one.join().unwrap(), other.join().unwrap()]
    });
    let mut sorted = codes;
    sorted.sort_unstable();
    assert_eq!(sorted, [0, 1], "{codes:?}");
}

#[test]
fn impossible_actions_are_reported_and_change_nothing() {
    let world = World::after_commands(&[
        "disk pr register emu:q1?nexus=x --key 0x1",
        "disk pr reserve emu:q1?nexus=x --type ea",
    ]);
    world.assert_fence_result("a", "action=on\nplug=a", 1, "type is ea, not we-ro");
    world.assert_fence_result("a", "action=reboot\nplug=b", 1, "unrecognised action");
    world.assert_fence_result("a", "action=off", 1, "`plug` is missing");
    // An unreachable disk does not count as "off", and makes `monitor` fail.
    world.assert_fence_result(
        "a",
        "devices=emu:missing\naction=monitor",
        1,
        "does not exist",
    );
    world.assert_fence_result(
        "a",
        "devices=emu:missing\naction=status\nplug=b",
        1,
        "does not exist",
    );
    let metadata = world.fence("a", "action=metadata");
    assert_eq!(metadata.status.code(), Some(0));
    assert!(metadata.stdout.starts_with(b"<?xml"));
}

#[test]
fn the_watchdog_resets_a_node_that_is_cut_off_and_no_other() {
    let world = World::new();
    for host in ["a", "b"] {
        world.assert_fence_result(host, &format!("action=on\nplug={host}"), 0, "");
    }
    let check = |host: &str, arguments: &str| {
        let mut qctl = world.qctl(&format!("pacemaker check {arguments}"));
        qctl.env("QCTL_HOST_FILES", world.directory().join(host));
        qctl.output().unwrap().status.code().unwrap()
    };
    assert_eq!(check("b", "test"), 0);
    world.assert_fence_result("a", "action=off\nplug=b", 0, "");
    assert_eq!(check("b", "test"), 106);
    assert_eq!(
        check("b", "repair 106 /etc/watchdog.d/fence_qctl_check"),
        106
    );
    assert_eq!(check("a", "test"), 0);
    assert_eq!(check("never-let-in", "test"), 0);
}

#[test]
fn unfencing_switches_aptpl_on_and_monitor_reports_when_it_is_off() {
    let world = World::new();
    world.assert_fence_result("a", "action=on\nplug=a", 0, "");
    assert!(world.has_aptpl("q1") && world.has_aptpl("q2"));
    world.run_pr("repair emu:q2?nexus=a --no-aptpl --yes");
    world.assert_fence_result("a", "action=monitor", 1, "APTPL is off on emu:q2");
    world.assert_fence_result("a", "action=on\nplug=a\naptpl=0", 0, "");
    assert!(world.has_aptpl("q2"), "the key was registered already");
    world.assert_fence_result("a", "action=monitor", 0, "");
}

#[test]
fn a_disk_without_aptpl_needs_consent_but_a_cluster_that_has_it_keeps_its_failover() {
    let world = World::new();
    let run = |host: &str, lines: &str, code, expected| {
        let lines = format!("devices=emu:t?nexus={host}&behaviour=tgt\n{lines}");
        world.assert_fence_result(host, &lines, code, expected);
    };
    run("a", "action=on\nplug=a", 1, "accept_no_aptpl=1");
    run("a", "action=monitor", 1, "accept_no_aptpl=1");
    run("a", "action=on\nplug=a\naccept_no_aptpl=\"1\"", 0, "");
    run("b", "action=on\nplug=b", 0, "");
    run("b", "action=off\nplug=a", 0, "");
    run("b", "action=monitor", 1, "accept_no_aptpl=1");
    run("b", "action=monitor\naccept_no_aptpl=yes", 0, "");
}

#[test]
fn only_a_known_node_is_reported_as_fenced() {
    for source in ["nodes", "pacemaker", "none"] {
        let world = World::new();
        if source == "pacemaker" {
            world.list_in_pacemaker("a b c");
        }
        let nodes = if source == "nodes" { "nodes=a,b,c" } else { "" };
        let run = |host: &str, action: &str, node: &str, code, expected| {
            let lines = format!("action={action}\nplug={node}\n{nodes}");
            world.assert_fence_result(host, &lines, code, expected);
        };
        run("a", "on", "a", 0, "");
        run("a", "off", "A", 1, "no known node");
        run("b", "on", "b", 0, "");
        for name in ["B", "b.example.com", "2", "b\nkey=0xbad"] {
            run("a", "off", name, 1, "may still write");
            run("a", "status", name, 1, "may still write");
            run("observer", "status", name, 1, "may still write");
        }
        run("a", "status", "b", 0, "");
        run("a", "off", "\"b\"", 0, "");
        run("a", "status", "b", 2, "");
        // This node has never been unfenced.
        run("a", "off", "c", i32::from(source == "none"), "");
    }
}

#[test]
fn without_nodes_the_key_of_another_cluster_is_found_through_pacemaker() {
    let world = World::new();
    world.list_in_pacemaker("a b");
    for (host, cluster) in [("a", ""), ("b", ""), ("x", "other")] {
        let on = format!("action=on\nplug={host}\ncluster={cluster}");
        world.assert_fence_result(host, &on, 0, "");
    }
    for action in ["monitor", "off\nplug=b"] {
        let lines = format!("action={action}");
        world.assert_fence_result("a", &lines, 1, "not of this cluster");
    }
}

#[test]
fn parameters_are_validated_and_verbose_shows_the_commands() {
    let world = World::new();
    world.assert_fence_result("a", "action=validate-all\nkey=1f", 0, "");
    world.assert_fence_result("a", "action=validate-all\nkey=zz", 1, "not a valid");
    let on = world.output("pacemaker fence -v -a -o validate-all -d emu:q");
    assert!(on.status.success(), "{}", world.show(&on));
    world.assert_fence_result("a", "action=on\nplug=a\nverbose=1", 0, "cdb 5f 00");
}

#[test]
fn a_node_is_fenced_on_a_disk_without_preempt_and_abort() {
    let world = World::new();
    let run = |host: &str, action: &str, node: &str, code| {
        let lines =
            format!("devices=emu:t?nexus={host}&behaviour=tgt\naction={action}\nplug={node}")
                + "\naccept_no_aptpl=1";
        world.assert_fence_result(host, &lines, code, "");
    };
    run("a", "on", "a", 0);
    run("b", "on", "b", 0);
    run("b", "off", "a", 0);
    run("b", "status", "a", 2);
}

#[test]
fn a_key_from_another_agent_fails_off_status_and_monitor_until_it_is_removed() {
    let world = World::after_commands(&["disk pr register emu:q1?nexus=b --key 0x666e0001"]);
    world.assert_fence_result("a", "action=on\nplug=a", 1, "looks like fence_scsi");
    world.run_pr("reserve emu:q1?nexus=b --type we-ro");
    world.assert_fence_result("a", "action=on\nplug=a", 0, "looks like fence_scsi");
    for action in ["off", "status", "monitor"] {
        world.assert_fence_result(
            "a",
            &format!("action={action}\nplug=b"),
            1,
            "may still write",
        );
    }
    world.assert_fence_result("a", "action=off\nkey=666e0001", 0, "");
    let off = "action=off\nplug=b\nnodes=a,b\ndelay=0.01\npower_wait=0";
    world.assert_fence_result("a", off, 0, "");
    world.assert_fence_result(
        "a",
        "action=off\nplug=b\ndelay=soon",
        1,
        "number of seconds",
    );
}

#[test]
fn a_node_with_the_key_of_another_cluster_name_is_not_reported_as_fenced() {
    let world = World::new();
    world.assert_fence_result("b", "action=on\nplug=b\ncluster=old", 0, "");
    world.assert_fence_result("a", "action=on\nplug=a", 0, "");
    world.assert_fence_result("a", "action=off\nplug=b", 1, "no known node");
    world.assert_fence_result("a", "action=monitor\nnodes=a,b,c", 1, "not of this cluster");
    world.assert_fence_result("b", "action=on\nplug=b", 0, "");
    world.assert_fence_result("a", "action=off\nplug=c\nnodes=a,b,c", 0, "");
}

#[test]
fn a_lost_reservation_is_explained_and_resets_no_node() {
    let world = World::new();
    world.assert_fence_result("a", "action=on\nplug=a", 0, "");
    world.run_pr("clear emu:q1?nexus=a --yes");
    for action in ["monitor", "status\nplug=b\nnodes=a,b", "status\nplug=a"] {
        world.assert_fence_result("a", &format!("action={action}"), 1, "has no reservation");
    }
    let mut check = world.qctl("pacemaker check");
    assert!(
        check
            .env("QCTL_HOST_FILES", world.directory().join("a"))
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn no_node_takes_the_key_of_another() {
    let world = World::new();
    for host in ["a", "b"] {
        world.assert_fence_result(host, &format!("action=on\nplug={host}"), 0, "");
    }
    world.assert_fence_result("a", "action=on\nplug=b", 1, "key of another node");
    world.assert_fence_result("a", "action=off\nplug=b\nnodes=a,b", 0, "is fenced");
    world.assert_fence_result(
        "a",
        "action=on\nplug=b\nnodes=a,b",
        1,
        "key of another node",
    );
    world.assert_fence_result("a", "action=status\nplug=a\nnodes=a,b", 0, "");
}
