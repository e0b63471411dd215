//! End-to-end tests of `qctl arbitrate` and `qctl demo`, with real processes and an emulated disk.
//!
//! No test asserts a duration. Each waits for events or process exits, and gives up only after a
//! minute without activity. An overloaded machine is distinguished from a real failure (see
//! [`lateness`]).

mod address;
mod bad_input;
mod closed;
mod command;
mod exclusion;
mod hand_over;
mod health;
mod history;
mod host;
mod losing;
mod mount;
mod moving;
mod node_number;
mod pauses;
mod quorum_disk;
mod quorum_log;
mod refused_units;
mod retime;
mod status;
mod typos;
mod units;
mod world;

pub(crate) use host::metrics_of_an_owner;

use crate::lateness::{record_lateness, retry_if_late};
use crate::running::until_safe;
use nix::sys::signal::Signal;
use serde_json::Value;
use std::io::Read as _;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Output, Stdio};
use world::{RunningProcess, WAIT_TIMEOUT, World, until};

#[test]
fn a_clean_stop_ends_with_0_and_leaves_nothing_on_the_disk() {
    retry_if_late(|| {
        let world = World::new();
        let mut qctl = world.start(1, &[], &[]);
        qctl.until("owner");
        assert_eq!(world.registrations(), 1);
        qctl.signal(Signal::SIGTERM);
        assert_eq!(qctl.until("stopped")["reason"], "released");
        assert_eq!(qctl.wait_for_exit().0, Some(0));
        assert_eq!(world.registrations(), 0);
    });
}

#[test]
fn contender_for_a_held_disk_exits_24_once_any_wait_expires() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &[], &[]);
        owner.until("owner");
        let mut second = world.start(2, &[], &["sh", "-c", "exit 7"]);
        assert_eq!(second.until("stopped")["reason"], "not-taken");
        let (code, printed) = second.wait_for_exit();
        assert_eq!(code, Some(24));
        assert!(printed.contains("another node holds the disk"), "{printed}");

        let mut third = world.start(3, &["--wait=100ms"], &[]);
        assert_eq!(third.wait_for_exit().0, Some(24));
        let mut fourth = world.start(4, &["--wait"], &[]);
        fourth.until("waiting");
        owner.signal(Signal::SIGTERM);
        fourth.until("owner");
        assert_eq!(owner.wait_for_exit().0, Some(0));
    });
}

#[test]
fn of_three_contenders_one_wins_and_the_others_end_with_24() {
    retry_if_late(|| {
        let world = World::new();
        let mut contenders: Vec<RunningProcess> =
            (1..=3).map(|node| world.start(node, &[], &[])).collect();
        let mut owners = 0;
        for contender in &mut contenders {
            let end = until("a verdict", || {
                let line = contender.lines.recv_timeout(WAIT_TIMEOUT).unwrap();
                let value = contender.record_line(&line)?;
                let event = value["event"].as_str()?.to_owned();
                matches!(event.as_str(), "owner" | "ended").then_some((event, value))
            });
            if end.0 == "owner" {
                owners += 1;
            } else {
                assert_eq!(end.1["code"], 24);
            }
        }
        if owners > 1 {
            // On an overloaded machine, one owner may succeed another. All but the last must then
            // stop.
            until_safe("all owners but one to end", || {
                let ended = contenders
                    .iter_mut()
                    .map(|one| one.process.try_wait().unwrap());
                ended.filter(Option::is_none).count() <= 1
            });
        }
        test_support::assert_safe!(owners <= 1, "{owners} owners");
        assert_eq!(owners, 1);
    });
}

#[test]
fn another_clusters_disk_is_refused_with_113() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &["--cluster=theirs"], &[]);
        owner.until("owner");
        let mut ours = world.start(2, &["--cluster=ours"], &[]);
        assert_eq!(ours.until("stopped")["reason"], "refused");
        assert_eq!(ours.wait_for_exit().0, Some(113));
        // A node with different timings also counts as belonging to a different cluster.
        let mut slow = world.start(3, &["--cluster=theirs", "--profile=fast"], &[]);
        assert_eq!(slow.wait_for_exit().0, Some(113));
        assert_eq!(world.registrations(), 1);
    });
}

#[test]
fn a_second_arbiter_on_the_nexus_is_refused_with_the_pid_of_the_first() {
    retry_if_late(|| {
        let world = World::new();
        let mut first = world.start(1, &["--wait"], &[]);
        first.until("started");
        let (code, printed) = world.start(1, &[], &[]).wait_for_exit();
        assert_eq!(code, Some(24));
        let pid = format!("process {} ", first.process.id());
        assert!(printed.contains(&pid), "{printed}");
    });
}

#[test]
fn environment_variables_cannot_bypass_the_host_lock() {
    retry_if_late(|| {
        let world = World::new();
        let mut first = world.start(1, &[], &[]);
        first.until("owner");
        let mut second = world.qctl(1, &[]);
        second.env("RUNTIME_DIRECTORY", world.file("elsewhere"));
        second.env("STATE_DIRECTORY", world.file("elsewhere"));
        second.env("XDG_RUNTIME_DIR", world.file("elsewhere"));
        let (code, printed) = RunningProcess::spawn(second).wait_for_exit();
        assert_eq!(code, Some(24), "{printed}");
        assert!(!world.file("elsewhere").exists());
    });
}

#[test]
fn readiness_is_notified_only_on_ownership() {
    retry_if_late(|| {
        let world = World::new();
        let socket = world.file("notify");
        let manager = UnixDatagram::bind(&socket).unwrap();
        manager.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let mut command = world.qctl(1, &[]);
        command.env("NOTIFY_SOCKET", &socket);
        let printed = world.file("said");
        let line = format!("echo socket=$NOTIFY_SOCKET > {}", printed.display());
        command.args(["--", "sh", "-c", &line]);
        let mut qctl = RunningProcess::spawn(command);
        let mut notifications = Vec::new();
        loop {
            let mut bytes = [0; 4096];
            let count = manager.recv(&mut bytes).unwrap();
            let text = String::from_utf8_lossy(&bytes[..count]).into_owned();
            notifications.push(text.clone());
            if text.contains("READY=1") {
                break;
            }
        }
        assert!(
            notifications[0].contains("STATUS=contending"),
            "{notifications:?}"
        );
        assert_eq!(qctl.wait_for_exit().0, Some(0));
        // The command must not be able to notify the service manager on behalf of qctl.
        assert_eq!(std::fs::read_to_string(printed).unwrap().trim(), "socket=");
    });
}

#[test]
fn wrong_arguments_end_with_1_and_change_nothing() {
    let world = World::new();
    for wrong in [
        &["--node=0"][..],
        &["--grace=5"],
        &["--profile=slow"],
        &["--watchdog-nowayout-ok"],
        // A watchdog timeout in whole seconds does not fit this profile.
        &["--watchdog=/dev/null", "--profile=fast"],
    ] {
        let output: Output = world.qctl(1, wrong).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{wrong:?}");
    }
    assert_eq!(world.registrations(), 0);
}

#[test]
fn the_removed_option_then_is_refused_with_its_upgrade_step() {
    let world = World::new();
    for then in [&["--then=x"][..], &["--then", "x"]] {
        let (code, printed) = world.start(1, then, &[]).wait_for_exit();
        assert_eq!(code, Some(1), "{printed}");
        assert!(printed.contains("DISK -- CMD"), "{printed}");
        assert!(!printed.contains("-- --then"), "{printed}");
    }
}

#[test]
fn every_line_matches_its_schema() {
    retry_if_late(|| {
        let world = World::new();
        let mut qctl = world.start(1, &["--watchdog=/nonexistent", "--profile=fast"], &[]);
        let (_, refused) = qctl.wait_for_exit();
        assert_document_schemas(&refused, &["error"]);
        let mut owner = world.start(1, &[], &["sh", "-c", "sleep 1"]);
        let (code, lines) = owner.wait_for_exit();
        assert_eq!(code, Some(0));
        assert_document_schemas(&lines, &["arbitrate"]);
    });
}

#[test]
#[ignore = "slow"]
fn the_demo_passes_its_own_checks_and_leaves_nothing_behind() {
    retry_if_late(|| {
        let world = World::new();
        let mut demo = Command::new(env!("CARGO_BIN_EXE_qctl"))
            .args(["--json", "demo"])
            .env("TMPDIR", world.directory())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = String::new();
        demo.stdout
            .take()
            .unwrap()
            .read_to_string(&mut lines)
            .unwrap();
        let mut signalled = Vec::new();
        for line in lines.lines() {
            let document: Value = serde_json::from_str(line).unwrap();
            // The demo suspends and kills owners on purpose, so ignore their later events.
            if document["signal"].is_string() {
                signalled.push(document["node"].clone());
            } else if !signalled.contains(&document["node"]) {
                record_lateness(&document);
            }
        }
        let code = demo.wait().unwrap().code();
        let last = lines.lines().last().unwrap();
        // If a slow machine cuts the run short, the checks for the remaining steps fail too.
        let is_only_cut_short =
            last.contains("the play came to its end") && !last.contains("held the disk before");
        test_support::assert_safe!(code == Some(0) || is_only_cut_short, "{lines}");
        assert_eq!(code, Some(0), "{lines}");
        assert_document_schemas(&lines, &["arbitrate", "demo"]);
        let verdict: Value = serde_json::from_str(last).unwrap();
        assert_eq!(verdict["event"], "verdict");
        assert_eq!(verdict["failed"], 0);
        assert!(verdict["passed"].as_u64().unwrap() >= 5);
        assert_eq!(std::fs::read_dir(world.directory()).unwrap().count(), 0);
    });
}

/// Validates every document, and asserts that exactly the schemas in `names` occur.
fn assert_document_schemas(lines: &str, names: &[&str]) {
    let mut seen = Vec::new();
    for value in serde_json::Deserializer::from_str(lines).into_iter::<Value>() {
        let value = value.unwrap();
        let name = value["schema"]
            .as_str()
            .unwrap()
            .strip_suffix("/1")
            .unwrap();
        crate::schema::assert_schema_valid(&value);
        seen.push(name.to_owned());
    }
    seen.sort();
    seen.dedup();
    assert_eq!(seen, names);
}
