//! A command with a log through pauses of the target.

use super::world::{Disk, Kind, RunningProcess, until};
use crate::lateness::{retry_if_late, retry_timing_option};
use nix::sys::signal::Signal;
use serde_json::json;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

fn create_log(disk: &Disk, place: &str, options: &[&str]) {
    let created = disk
        .hosts
        .run(9, &[&["log", "create", place], options].concat());
    assert_eq!(created.0, Some(0), "{created:?}");
}

fn start(disk: &Disk, log: &str, limit: &str) -> RunningProcess {
    let arguments = ["arbitrate", &disk.url, "--node=1", "--log", log];
    let mut command = disk.hosts.qctl(1, &arguments);
    if log != "disk" {
        // Only a simulated host may keep its log in a local file.
        command.env("QCTL_HOST_FILES", disk.hosts.file("host-1"));
    }
    command.args(retry_timing_option(&[]));
    command.args(["--freeze-for", limit, "--", "sleep", "600"]);
    let mut owner = RunningProcess::spawn(command);
    owner.until("command-started");
    owner
}

/// Pauses the target until the command is frozen, and calls `meanwhile` before it continues.
fn pause(disk: &Disk, owner: &mut RunningProcess, meanwhile: impl FnOnce()) {
    disk.server().signal(Signal::SIGSTOP);
    // The failed checks of this pause are no sign of an overloaded machine.
    let mut lines = std::iter::from_fn(|| owner.lines.recv().ok());
    assert!(lines.any(|line| line.contains("command-frozen")));
    meanwhile();
    disk.server().signal(Signal::SIGCONT);
}

fn erase(path: &Path) {
    let file = std::fs::File::options().write(true).open(path).unwrap();
    let zeros = vec![0; file.metadata().unwrap().len().try_into().unwrap()];
    file.write_all_at(&zeros, 0).unwrap();
    file.sync_all().unwrap();
}

fn until_told_why_frozen(owner: &mut RunningProcess) -> String {
    let texts = std::iter::repeat_with(|| owner.until("remark")["text"].to_string());
    let mut texts = texts.filter(|text| text.contains("stays frozen"));
    texts.next().unwrap()
}

#[test]
fn pauses_are_counted_within_their_term() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        create_log(&disk, &disk.url, &[]);
        let mut owner = start(&disk, "disk", "90s");
        for _ in 0..2 {
            pause(&disk, &mut owner, || {});
            owner.until("command-thawed");
        }
        let (_, history, _) = disk.hosts.run(9, &["log", "history", &disk.url]);
        let [term] = &history["terms"].as_array().unwrap()[..] else {
            panic!("not one term: {history:#}");
        };
        assert_eq!([&term["pauses"], &term["ended"]], [&json!(2), &json!(null)]);
    });
}

#[test]
fn command_that_stays_frozen_for_an_erased_log_says_so_until_the_end() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        create_log(&disk, &disk.url, &[]);
        let mut owner = start(&disk, "disk", "90s");
        pause(&disk, &mut owner, || erase(&disk.hosts.file("disk")));
        let remark = until_told_why_frozen(&mut owner);
        assert!(remark.contains("qctl log create iscsi://"), "{remark}");
        owner.signal(Signal::SIGTERM);
        let (code, printed) = owner.wait_for_exit();
        assert_eq!(code, Some(106), "{printed}");
        assert!(printed.contains("thawed: the quorum log on"), "{printed}");
    });
}

#[test]
fn frozen_command_continues_once_its_log_file_is_created_again() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        let file = disk.hosts.file("log");
        let log = file.to_str().unwrap();
        create_log(&disk, log, &["--size=1MiB"]);
        let mut owner = start(&disk, log, "90s");
        pause(&disk, &mut owner, || std::fs::remove_file(&file).unwrap());
        let remark = until_told_why_frozen(&mut owner);
        assert!(remark.contains("qctl log create"), "{remark}");
        create_log(&disk, log, &["--size=1MiB"]);
        owner.until("command-thawed");
    });
}

#[test]
fn hand_over_during_a_pause_advises_waiting() {
    retry_if_late(|| {
        let disk = Disk::new(Kind::Ours);
        create_log(&disk, &disk.url, &[]);
        let mut owner = start(&disk, "disk", "90s");
        pause(&disk, &mut owner, || {
            until("the owner to be listed as frozen", || {
                let (_, held, _) = disk.hosts.run(1, &["disk", "held"]);
                (held["disks"][0]["state"] == "frozen").then_some(())
            });
            let (code, refusal, _) = disk.hosts.run(1, &["disk", "hand-over", &disk.url]);
            let text = refusal.to_string();
            assert_eq!(code, Some(24), "{text}");
            assert!(text.contains("does not respond"), "{text}");
        });
        owner.until("command-thawed");
    });
}

#[test]
fn a_target_that_cannot_store_registrations_is_named_instead_of_the_node_number() {
    let disk = Disk::serve_with_qctl(&["--fault=on REGISTER: sense 02/08/00"]);
    let register = ["disk", "pr", "register", &disk.url, "--key=0xa"];
    let (code, document, _) = disk.hosts.run(1, &register);
    assert_eq!(
        document["error"]["outcome"], "unknown",
        "{code:?} {document}"
    );

    let arbitrate = ["arbitrate", &disk.url, "--node=2", "--profile=fast"];
    let output = disk.hosts.qctl(2, &arbitrate).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let (_, error) = printed.rsplit_once("\"error\"").unwrap();
    assert!(error.contains("its file for APTPL"), "{error}");
    assert!(!error.contains("--node"), "{error}");
}
