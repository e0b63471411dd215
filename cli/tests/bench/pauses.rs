//! `bench disk` measures a disk's pauses, and harms nothing when it writes.

use super::series;
use super::world::{assert_fails, result_of};
use crate::iscsi::world::{Disk, RunningProcess, until};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::os::unix::fs::FileExt as _;

/// Returns the longest pause, because a busy host can add short ones.
fn longest_pause(outcome: &Value) -> (f64, &Value) {
    let pauses = outcome["timeline"]["pauses"].as_array().unwrap().iter();
    let pauses = pauses.map(|one| (one["length_ms"].as_f64().unwrap(), one));
    pauses.max_by(|a, b| a.0.total_cmp(&b.0)).unwrap()
}

fn outcome_of(bench: &RunningProcess) -> &Value {
    let outcome = bench.seen.iter().find(|one| one["event"] == "outcome");
    outcome.unwrap()
}

#[test]
fn a_pause_is_reported_with_what_would_have_survived() {
    let disk = Disk::serve_with_qctl(&["--fault=at 9 READ: delay 4s"]);
    let mut bench = disk.bench("disk DISK --runs 9 --html disk.html");
    let outcome = result_of(&mut bench, 0);
    let (length_ms, pause) = longest_pause(&outcome);
    assert!(length_ms >= 4000.0 && pause["ended"] == true, "{pause}");
    let survival = &outcome["timeline"]["survival"];
    assert_eq!(survival["profile"], Value::Null);
    assert!(survival["freeze_for_s"].as_u64() > Some(6), "{survival}");
    let intervals = outcome["timeline"]["intervals"].as_array().unwrap();
    assert!(
        intervals
            .iter()
            .any(|one| one["max_ms"].as_f64() >= Some(4000.0))
    );
    let page = std::fs::read_to_string(disk.hosts.file("disk.html")).unwrap();
    for part in [
        "<h1>Measured: the disk paused",
        "Latency over time",
        "--freeze-for",
    ] {
        assert!(page.contains(part), "{part}");
    }
}

#[test]
fn a_controller_in_transition_is_a_pause_that_outlasts_the_duration() {
    let disk = Disk::serve_with_qctl(&["--fault=first 200 READ: sense 02/04/0a"]);
    let outcome = result_of(&mut disk.bench("disk DISK --duration 100ms"), 0);
    let (length_ms, pause) = longest_pause(&outcome);
    assert!(length_ms >= 2000.0 && pause["error"].is_string(), "{pause}");
    assert_eq!(series(&outcome, "READ of one block")["summary"]["n"], 1);
}

#[test]
fn the_results_are_kept_if_the_disk_does_not_return() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = disk.bench("disk emu:q --duration 1h --pause-limit 1s --fault");
    bench.arg("after 5 READ: transport");
    let mut bench = RunningProcess::spawn(bench);
    assert_eq!(bench.wait_for_exit().0, Some(35));
    let pauses = outcome_of(&bench)["timeline"]["pauses"].as_array().unwrap();
    assert_eq!(pauses.last().unwrap()["ended"], false);
}

#[test]
fn the_pause_limit_ends_a_command_that_is_still_waiting() {
    let disk = Disk::serve_with_qctl(&["--fault=at 9 READ: delay 8s"]);
    let mut bench = RunningProcess::spawn(disk.bench("disk DISK --runs 9 --pause-limit 2s"));
    assert_eq!(bench.wait_for_exit().0, Some(35));
    assert_eq!(longest_pause(outcome_of(&bench)).1["ended"], false);
}

#[test]
fn a_run_that_only_reads_needs_no_clean_up_after_an_interrupt() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = RunningProcess::spawn(disk.bench("disk DISK --duration 1h"));
    bench.until("began");
    bench.signal(Signal::SIGINT);
    let (code, printed) = bench.wait_for_exit();
    assert_eq!(code, Some(130));
    assert!(printed.contains("the disk was not changed"), "{printed}");
}

#[test]
fn no_profile_is_judged_by_inquiry_alone() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = disk.bench("disk emu:q --runs 3 --fault");
    bench.arg("TUR: sense 05/20/00; PR-IN: sense 05/20/00; READ: sense 05/20/00");
    let outcome = result_of(&mut bench, 0);
    assert_eq!(series(&outcome, "INQUIRY")["summary"]["n"], 3);
    assert_eq!(outcome["timeline"].get("survival"), Some(&Value::Null));
}

#[test]
fn writing_needs_consent_and_a_blank_unused_disk() {
    let disk = Disk::serve_with_qctl(&[]);
    let write = |options: &str| disk.bench(&format!("disk DISK --runs 3 --write {options}"));
    assert_fails(&mut write(""), 107, "requires --yes");
    let outcome = result_of(&mut write("--yes"), 0);
    for name in ["WRITE of one block", "PR OUT, REGISTER", "PR OUT, RESERVE"] {
        assert_eq!(series(&outcome, name)["summary"]["n"], 3);
    }
    disk.assert_bench_left_nothing();

    let path = disk.hosts.file("disk");
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    let middle = 4 << 20;
    file.write_all_at(b"data", middle).unwrap();
    let remarks = result_of(&mut write("--yes"), 0)["remarks"].to_string();
    assert!(remarks.contains("has data"), "{remarks}");
    assert!(std::fs::read(&path).unwrap()[4 << 20..].starts_with(b"data"));
    file.write_all_at(b"data", 8192).unwrap();
    assert_fails(&mut write("--yes"), 107, "not blank");
    let register = ["disk", "pr", "register", &disk.url, "--key=0x1"];
    assert_eq!(disk.hosts.run(2, &register).0, Some(0));
    assert_fails(&mut write("--yes"), 107, "registered keys");
}

#[test]
fn a_change_without_a_reply_leaves_no_key() {
    for fault in ["at 3 REGISTER", "at 2 PR-RESERVE", "at 4 REGISTER"] {
        let disk = Disk::serve_with_qctl(&[&format!("--fault={fault}: transport")]);
        let outcome = result_of(&mut disk.bench("disk DISK --runs 4 --write --yes"), 0);
        assert_eq!(
            series(&outcome, "PR OUT, RELEASE")["summary"]["n"],
            4,
            "{fault}"
        );
        disk.assert_bench_left_nothing();
    }
}

#[test]
fn changes_stop_when_another_host_registers() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = disk.bench("disk DISK --duration 1h --write --yes");
    let messages = disk.hosts.file("messages");
    bench.stderr(std::fs::File::create(&messages).unwrap());
    let mut bench = RunningProcess::spawn(bench);
    bench.until("began");
    let register = ["disk", "pr", "register", &disk.url, "--key=0x1"];
    disk.hosts.run(2, &register);
    until("the changes to stop", || {
        let printed = std::fs::read_to_string(&messages).unwrap();
        printed.contains("another program has begun").then_some(())
    });
    bench.signal(Signal::SIGINT);
    assert_eq!(bench.wait_for_exit().0, Some(130));
    assert!(outcome_of(&bench)["timeline"].is_object());
    let plan = disk.bench_plan("failover DISK");
    assert_eq!(plan["state"]["registrations"].as_array().unwrap().len(), 1);
}
