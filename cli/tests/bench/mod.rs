//! End-to-end tests of `qctl bench`: the output matches its schema, the HTML page is
//! self-contained, and real disks are protected.

#[cfg(feature = "cluster")]
mod cluster;
mod failures;
mod pauses;
mod two_hosts;
mod world;

use crate::folder::Folder;
use serde_json::Value;
use std::process::{Command, Output};

impl Folder {
    fn qctl(&self, args: &[&str]) -> Output {
        Command::new(env!("CARGO_BIN_EXE_qctl"))
            .arg("--json")
            .args(args)
            .env("TMPDIR", &self.0)
            .env_remove("QCTL_INITIATOR")
            .output()
            .unwrap()
    }

    /// Runs qctl, asserts success and returns the printed documents.
    fn run_for_documents(&self, args: &[&str]) -> Vec<Value> {
        let output = self.qctl(args);
        let printed = String::from_utf8_lossy(&output.stderr);
        let lines = documents(&output);
        assert_eq!(output.status.code(), Some(0), "{printed} {lines:#?}");
        lines
    }
}

fn documents(output: &Output) -> Vec<Value> {
    let schema = crate::schema::published_schema("bench");
    let mut documents = Vec::new();
    for value in serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>() {
        let value = value.unwrap();
        if value["schema"] == "bench/1"
            && let Err(error) = jsonschema::validate(&schema, &value)
        {
            panic!("{value}: {error}");
        }
        documents.push(value);
    }
    documents
}

/// Returns the named series of an outcome.
fn series<'a>(outcome: &'a Value, name: &str) -> &'a Value {
    let all = outcome["series"].as_array().unwrap();
    let found = all.iter().find(|series| series["name"] == name);
    found.unwrap_or_else(|| panic!("no {name} in {all:#?}"))
}

#[test]
#[ignore = "slow"]
fn failover_bench_measures_every_cause_and_writes_html() {
    let folder = Folder::for_quorum_disks();
    let page = folder.0.join("page.html");
    let args = [
        "bench",
        "failover",
        "--runs=1",
        "--peer=fence-scsi",
        "--html",
        page.to_str().unwrap(),
    ];
    let lines = folder.run_for_documents(&args);
    assert_eq!(lines[0]["event"], "began");
    assert_eq!(
        lines.iter().filter(|line| line["event"] == "run").count(),
        3
    );
    let outcome = lines.last().unwrap();
    for cause in ["killed", "stopped", "cut off"] {
        let owner = series(outcome, &format!("owner {cause}: next owner"));
        assert_eq!(owner["summary"]["n"], 1);
        // With one sample, percentiles would only repeat the maximum.
        assert_eq!(owner["summary"]["p99"], Value::Null);
        let held = series(outcome, &format!("owner {cause}: next held"));
        let phases = &held["samples"][0]["phases"];
        let sum: f64 = [
            "detect", "wait", "preempt", "barrier", "verify", "claim", "settle",
        ]
        .iter()
        .map(|phase| phases[format!("{phase}_ms")].as_f64().unwrap())
        .sum();
        let whole = phases["owner_ms"].as_f64().unwrap();
        assert!((sum - whole).abs() < 0.01, "{phases}");
    }
    // The agent cannot run on an emulated disk.
    assert_eq!(outcome["peers"].as_array().unwrap().len(), 0);
    let html = std::fs::read_to_string(&page).unwrap();
    // One chart shows the phases and one the timer lateness. Single samples get no distribution
    // chart.
    assert_eq!(html.matches("<svg").count(), 2);
    assert!(!html.contains("src=") && !html.contains("href="));
    std::fs::remove_file(page).unwrap();
    assert_eq!(std::fs::read_dir(&folder.0).unwrap().count(), 0);
}

#[test]
#[ignore = "slow"]
fn arbitration_bench_reports_commands_and_defender_cost() {
    let folder = Folder::for_quorum_disks();
    let lines = folder.run_for_documents(&[
        "bench",
        "arbitration",
        "--runs=1",
        "--defend=1s",
        "--contenders=2",
        "--peer=sanlock",
    ]);
    let outcome = lines.last().unwrap();
    let commands = series(outcome, "take: commands to held");
    assert!(commands["summary"]["max"].as_f64().unwrap() > 3.0);
    // A service starts once its node owns the disk and has claimed the log. An owner that has
    // offered the disk for a hand-over no longer runs anything.
    for name in ["parked, and the next told", "parked"] {
        let held = series(outcome, &format!("{name}: next held"));
        let phases = &held["samples"][0]["phases"];
        assert!(phases["claim_ms"].as_f64().unwrap() > 0.0, "{phases}");
        assert_eq!(
            series(outcome, &format!("{name}: next owner"))["summary"]["n"],
            1
        );
    }
    // There is a figure only on a host where sanlock can run.
    for peer in outcome["peers"].as_array().unwrap() {
        assert_eq!(peer["what"], "hand-over");
        assert_eq!(peer["measured"], "here");
    }
    assert!(
        series(outcome, "defender: resident")["summary"]["p50"]
            .as_f64()
            .unwrap()
            > 0.0
    );
    assert_eq!(outcome["checks"][0]["failed"], 0);
}

#[test]
fn html_report_can_be_built_from_saved_json() {
    let folder = Folder::for_quorum_disks();
    let output = folder.qctl(&["bench", "disk", "--runs=20"]);
    assert_eq!(documents(&output).len(), 2);
    let (json, html) = (folder.0.join("disk.json"), folder.0.join("disk.html"));
    std::fs::write(&json, &output.stdout).unwrap();
    let (json, html) = (json.to_str().unwrap(), html.to_str().unwrap());
    folder.run_for_documents(&["bench", "report", json, "--html", html]);
    let page = std::fs::read_to_string(html).unwrap();
    assert!(page.contains("READ FULL STATUS") && page.contains("<svg"));
    for (text, word) in [
        ("{\"event\":\"run\"}", "no benchmark results"),
        ("{\"event\":\"outcome\"}", "not a benchmark result"),
        ("{", "EOF"),
    ] {
        std::fs::write(json, text).unwrap();
        let output = folder.qctl(&["bench", "report", json, "--html", html]);
        assert_eq!(output.status.code(), Some(15));
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains(word), "{printed}");
    }
}

#[test]
fn real_disk_requires_yes_and_no_registrations() {
    let folder = Folder::for_quorum_disks();
    // The benchmark treats any URL as a real disk, even if qctl serves it.
    let file = format!("--file={}", folder.0.join("disk").display());
    let mut target = Command::new(env!("CARGO_BIN_EXE_qctl"))
        .args([
            "--json",
            "target",
            "serve",
            "--size=8MiB",
            "--listen=127.0.0.1:0",
            &file,
        ])
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    std::io::BufRead::read_line(
        &mut std::io::BufReader::new(target.stdout.take().unwrap()),
        &mut line,
    )
    .unwrap();
    let listening: Value = serde_json::from_str(&line).unwrap();
    let url = listening["url"].as_str().unwrap();
    let failover = |extra: &[&str]| {
        let mut args = vec!["bench", "failover", url, "--runs=1", "--cause=killed"];
        args.extend(extra);
        folder.qctl(&args).status.code()
    };
    assert_eq!(failover(&[]), Some(107));
    assert_eq!(failover(&["--dry-run"]), Some(0));
    assert_eq!(failover(&["--yes"]), Some(0));
    let register = [
        "--initiator=iqn.2026-01.test:x",
        "disk",
        "pr",
        "register",
        url,
        "--key=0x1",
    ];
    assert_eq!(folder.qctl(&register).status.code(), Some(0));
    assert_eq!(failover(&["--yes"]), Some(107));
    target.kill().unwrap();
    target.wait().unwrap();
}
