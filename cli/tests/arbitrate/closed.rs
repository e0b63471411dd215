//! A node that found the disk reserved leaves it reserved, and what can follow that.

use super::world::{RunningProcess, World};
use crate::lateness::{retry_if_late, retry_timing_option};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::process::Command;

impl World {
    /// Leaves the disk reserved by node 1, which is killed.
    fn lose_an_owner(&self) {
        let mut lost = self.start(1, &[], &[]);
        lost.until("owner");
        lost.signal(Signal::SIGKILL);
        lost.wait_for_exit();
    }

    /// Creates a disk that node 2 has taken over and left reserved.
    pub(super) fn closed() -> Self {
        let world = Self::new();
        world.lose_an_owner();
        let mut successor = world.start(2, &[], &["sh", "-c", "exit 7"]);
        assert_stays_reserved(&mut successor, "released", 7);
        world
    }

    /// Runs `disk pr clear --unregistered` on `node`, and returns the exit code and the errors.
    fn clear(&self, node: u8, options: &[&str]) -> (Option<i32>, String) {
        let output = Command::new(env!("CARGO_BIN_EXE_qctl"))
            .args(["disk", "pr", "clear", "--unregistered", "--yes"])
            .arg(self.disk(node))
            .args(options)
            .env("QCTL_HOST_FILES", self.directory())
            .output()
            .unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        (output.status.code(), errors)
    }

    fn show(&self, node: u8) -> Value {
        let mut show = Command::new(env!("CARGO_BIN_EXE_qctl"));
        let shown = show.args(["--json", "disk", "show", &self.disk(node)]);
        serde_json::from_slice(&shown.output().unwrap().stdout).unwrap()
    }
}

/// Returns the profile or takeover time of the nodes in this attempt of the test.
fn own_times() -> &'static str {
    let option = retry_timing_option(&[]).and_then(|option| option.split_once('='));
    option.map_or("default", |(_, times)| times)
}

fn assert_stays_reserved(qctl: &mut RunningProcess, reason: &str, code: i32) {
    let stopped = qctl.until("stopped");
    assert_eq!(stopped["reason"], reason);
    assert_eq!(stopped["kept_reserved"], true);
    let words = stopped["words"].as_str().unwrap();
    assert!(words.contains("stays reserved"), "{words}");
    assert_eq!(qctl.wait_for_exit().0, Some(code));
}

#[test]
fn every_later_owner_stops_cleanly_and_leaves_the_disk_reserved() {
    retry_if_late(|| {
        let world = World::closed();
        let mut next = world.start(3, &[], &[]);
        next.until("owner");
        next.signal(Signal::SIGTERM);
        assert_stays_reserved(&mut next, "released", 0);
        assert_eq!(world.show(1)["freeing"]["node"], 3);
    });
}

#[test]
fn a_stop_mark_names_its_owner_and_lets_any_host_continue_at_once() {
    retry_if_late(|| {
        let world = World::closed();
        let shown = world.show(3);
        assert_eq!(shown["freeing"]["node"], 2);
        let owner = shown["state"]["registrations"][0]["owner"].to_string();
        assert!(
            owner.contains("node 2") && owner.contains("stopped"),
            "{owner}"
        );
        // As after a reboot, only the mark shows that no twin is running.
        std::fs::remove_dir_all(world.file("run")).unwrap();
        let mut same = world.start(2, &[], &["true"]);
        assert_eq!(same.until("reborn")["was_holder"], true);
        assert_stays_reserved(&mut same, "released", 0);
        assert_eq!(same.count("waiting"), 0);
        let mut other = world.start(3, &[], &["true"]);
        assert_eq!(other.until("found")["holder"]["node"], 2);
        assert_eq!(other.until("taking")["handed_over"], true);
        assert_stays_reserved(&mut other, "released", 0);
    });
}

#[test]
#[ignore = "slow"]
fn a_restarted_holder_that_withdraws_leaves_the_disk_reserved() {
    retry_if_late(|| {
        let world = World::new();
        let slow = ["--profile=classic"];
        let mut first = world.start(1, &slow, &[]);
        first.until("held");
        first.signal(Signal::SIGKILL);
        first.wait_for_exit();
        // As after a reboot, the node does not know that the holder's key is its own.
        std::fs::remove_dir_all(world.file("run")).unwrap();
        let mut again = world.start(1, &slow, &[]);
        again.until("waiting");
        again.signal(Signal::SIGTERM);
        assert_stays_reserved(&mut again, "withdrawn", 0);
        assert_eq!(world.show(2)["freeing"]["node"], 1);
    });
}

#[test]
fn a_successor_that_cannot_write_its_mark_leaves_the_disk_reserved() {
    retry_if_late(|| {
        let world = World::new();
        world.create_log("qctl");
        let mut first = world.start(1, &["--log=disk"], &["true"]);
        assert_eq!(first.wait_for_exit().0, Some(0));
        // The first write only tests that the parked disk refuses this node.
        let options = ["--log=disk", "--fault", "at 4 WRITE: sense 03/0c/00"];
        let mut successor = world.start(2, &options, &["true"]);
        assert!(successor.until("log-parked")["error"].is_string());
        assert_stays_reserved(&mut successor, "released", 0);
    });
}

#[test]
#[ignore = "slow"]
fn the_command_that_disk_show_prints_frees_the_disk() {
    for (node, is_holder) in [(2, true), (3, false)] {
        retry_if_late(|| {
            let world = World::closed();
            let shown = world.show(node);
            let command = shown["freeing"]["command"].as_str().unwrap();
            assert_eq!(!command.contains("--unregistered"), is_holder, "{command}");
            let line = command.replacen("qctl", "\"$0\"", 1);
            let line = line.replace("TIMES", own_times()).replace("NAME", "qctl");
            let mut shell = Command::new("sh");
            let freed = shell.args(["-c", &line, env!("CARGO_BIN_EXE_qctl")]);
            let freed = freed.output().unwrap();
            assert!(freed.status.success(), "{freed:?}");
            assert_eq!(world.show(node)["freeing"], Value::Null);
            let mut next = world.start(4, &["--no-preempt"], &["true"]);
            assert_eq!(next.until("stopped")["kept_reserved"], false);
            assert_eq!(world.registrations(), 0);
        });
    }
}

#[test]
fn a_start_that_the_reservation_refuses_names_an_option_that_works() {
    retry_if_late(|| {
        let world = World::closed();
        let (code, printed) = world.start(3, &["--no-preempt"], &[]).wait_for_exit();
        assert_eq!(code, Some(24));
        assert!(printed.contains("omit --no-preempt"), "{printed}");
        let (code, printed) = world.start(2, &["--cluster=new"], &[]).wait_for_exit();
        assert_eq!(code, Some(113));
        assert!(printed.contains("--evict-foreign"), "{printed}");
        let times = format!("--holder-times={}", own_times());
        for (node, old, new) in [(2, "qctl", "new"), (3, "new", "newer")] {
            let (old, new) = (
                format!("--holder-cluster={old}"),
                format!("--cluster={new}"),
            );
            let mut next = world.start(node, &[&new, "--evict-foreign", &times, &old], &["true"]);
            assert_stays_reserved(&mut next, "released", 0);
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_live_owner_with_slower_times_is_neither_cleared_nor_evicted() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &["--takeover=12s"], &[]);
        owner.until("owner");
        let command = world.show(2)["freeing"]["command"].to_string();
        assert!(command.contains("--holder-times TIMES"), "{command}");
        for (option, next) in [
            ("--wait=1ms", "add --holder-times"),
            ("--holder-times=fast", "correct --holder-times"),
        ] {
            let (code, errors) = world.clear(2, &[option]);
            assert!(code == Some(107) && errors.contains(next), "{errors}");
        }
        let (code, errors) = world.clear(2, &["--holder-times=12s", "--wait=1ms"]);
        assert_eq!(code, Some(107), "{errors}");
        assert!(errors.contains("defends the disk"), "{errors}");

        let evict = ["--profile=fast", "--evict-foreign", "--holder-times=12s"];
        let (code, printed) = world.start(2, &evict[..2], &["true"]).wait_for_exit();
        assert_eq!(code, Some(107), "{printed}");
        assert!(printed.contains("add --holder-times"), "{printed}");
        let (code, printed) = world.start(2, &evict, &["true"]).wait_for_exit();
        assert_eq!(code, Some(24), "{printed}");
        assert_eq!(owner.count("stopped"), 0);
    });
}

#[test]
#[ignore = "slow"]
fn no_option_shortens_the_times_in_the_log() {
    retry_if_late(|| {
        let world = World::new();
        let own = ["--cluster=db", "--takeover=12s"];
        let mut create = Command::new(env!("CARGO_BIN_EXE_qctl"));
        create.args(["log", "create", "--yes", &world.disk(1)]);
        assert!(create.args(own).output().unwrap().status.success());
        let mut owner = world.start(1, &[own[0], own[1], "--log=disk"], &[]);
        owner.until("owner");
        assert_eq!(world.show(2)["freeing"]["caution"], Value::Null);
        let short = ["--holder-times=fast", "--accept-unconfirmed-times"];
        let (code, errors) = world.clear(2, &[short[0], short[1], "--wait=1ms"]);
        assert_eq!(code, Some(107), "{errors}");
        assert!(errors.contains("defends the disk"), "{errors}");
        let evict = ["--profile=fast", "--evict-foreign", short[0], short[1]];
        let (code, printed) = world.start(2, &evict, &["true"]).wait_for_exit();
        assert_eq!(code, Some(24), "{printed}");
        assert_eq!(owner.count("stopped"), 0);
    });
}

#[test]
fn the_holder_frees_a_disk_that_does_not_report_nexuses_once_its_arbiter_is_gone() {
    retry_if_late(|| {
        let world = World::new();
        let options = ["--wait=1ms", "--fault=opcode 5e/03: sense 05/24/00"];
        let mut owner = world.start(1, &[], &[]);
        owner.until("owner");
        let (code, errors) = world.clear(1, &options);
        assert_eq!(code, Some(107), "{errors}");
        assert!(errors.contains("is already arbitrating"), "{errors}");
        assert_eq!(world.registrations(), 1);
        owner.signal(Signal::SIGKILL);
        owner.wait_for_exit();
        let (code, errors) = world.clear(1, &options);
        assert_eq!(code, Some(0), "{errors}");
        assert_eq!(world.registrations(), 0);
    });
}

#[test]
fn a_mount_on_a_disk_that_cannot_stay_closed_begins_with_a_warning() {
    for (option, expected) in [
        ("--mode=scsi2", true),
        ("--accept-no-aptpl", true),
        ("--mode=pr", false),
    ] {
        let world = World::new();
        let mount = format!("--mount=/dev/null:{}", world.directory().display());
        let accept = "--accept-unfenced-mount";
        let mut qctl = world.start(1, &[option, &mount, accept, "--profile=classic"], &[]);
        qctl.until("started");
        qctl.signal(Signal::SIGTERM);
        let printed = qctl.wait_for_exit().1;
        assert_eq!(
            printed.contains("reboot such a host"),
            expected,
            "{printed}"
        );
    }
}
