//! `qctl bench cluster`: what it measures, what it refuses, and what it leaves behind.

use super::{documents, series};
use crate::folder::Folder;
use crate::running::{RunningProcess, until};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};

fn disk_in(folder: &Folder) -> String {
    format!("emu:{}?nexus=test", folder.file("disk").display())
}

fn refusals(folder: &Folder) -> Vec<Value> {
    let plan = folder.run_for_documents(&["bench", "cluster", &disk_in(folder), "--dry-run"]);
    plan[0]["refusals"].as_array().unwrap().clone()
}

#[test]
#[ignore = "slow"]
fn every_cause_is_measured_without_the_hosts_own_cluster() {
    let folder = Folder::for_quorum_disks();
    let output = Command::new(env!("CARGO_BIN_EXE_qctl"))
        .args(["--json", "bench", "cluster", "--runs=1", "--html"])
        .arg(folder.file("page.html"))
        .env("QCTL_HOST_FILES", folder.file("host"))
        // A node that inherited this would not start.
        .env("QCTL_METRICS", "not an address")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let outcome = documents(&output).pop().unwrap();
    for cause in ["planned move", "member killed", "owner killed"] {
        let summary = &series(&outcome, &format!("{cause}: downtime"))["summary"];
        assert_eq!(summary["n"], 1);
        assert!(summary["min"].as_f64().unwrap() > 0.0);
    }
    assert_eq!(outcome["checks"][0]["passed"], 3);
    let page = std::fs::read_to_string(folder.file("page.html")).unwrap();
    assert!(page.contains("<h1>Passed: the longest downtime was ") && page.contains(" UTC"));
    assert!(!folder.file("host").exists());
}

#[test]
fn given_disk_needs_consent_and_must_be_blank_and_unused() {
    let folder = Folder::for_quorum_disks();
    let disk = disk_in(&folder);
    let assert_refused = |options: &[&str], why: &str| {
        let output = folder.qctl(&[&["bench", "cluster", &disk], options].concat());
        assert_eq!(output.status.code(), Some(107), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stdout).contains(why),
            "{output:?}"
        );
    };
    assert_refused(&[], "requires --yes");
    // No format has a signature this far from both ends.
    let file = File::options()
        .write(true)
        .open(folder.file("disk"))
        .unwrap();
    file.write_all_at(b"data", 20 << 20).unwrap();
    assert_refused(&["--yes"], "not blank");
    folder.run_for_documents(&["disk", "pr", "register", &disk, "--key=0x1"]);
    assert_refused(&["--yes"], "registered keys");
}

/// Signals a benchmark after its first run, and checks that it could run again.
fn assert_cleans_up_after(signal: Signal, code: Option<i32>) {
    let folder = Folder::for_quorum_disks();
    let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
    command
        .args([
            "--json",
            "bench",
            "cluster",
            "--runs=1000",
            "--yes",
            "emu:disk",
        ])
        .current_dir(&folder.0)
        .env("TMPDIR", &folder.0)
        .stdout(Stdio::piped());
    let mut bench = RunningProcess::spawn(command);
    bench.until("run");
    let name = format!("qctl-bench-cluster-{}-", bench.process.id());
    let mut entries = std::fs::read_dir("/dev/shm").unwrap().flatten();
    let dir = entries.find(|entry| entry.file_name().to_string_lossy().starts_with(&name));
    let dir = dir.unwrap().path();
    let has_processes = || {
        let processes = std::fs::read_dir("/proc").unwrap().flatten();
        processes
            .filter_map(|entry| std::fs::read(entry.path().join("environ")).ok())
            .any(|environment| String::from_utf8_lossy(&environment).contains(&name))
    };
    assert!(has_processes());
    bench.signal(signal);
    let (exit, printed) = bench.wait_for_exit();
    assert_eq!(exit, code, "{printed}");
    until("the cleanup", || {
        (!dir.exists() && !has_processes()).then_some(())
    });
    assert_eq!(refusals(&folder), Vec::<Value>::new());
}

#[test]
fn ctrl_c_leaves_a_blank_disk_and_no_process() {
    assert_cleans_up_after(Signal::SIGINT, Some(130));
}

#[test]
#[ignore = "starts another cluster; .ci/long runs it"]
fn sigkill_leaves_a_blank_disk_and_no_process() {
    assert_cleans_up_after(Signal::SIGKILL, None);
}
