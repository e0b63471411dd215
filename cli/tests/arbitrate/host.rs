//! The external interfaces of a host's arbiters: event output, metrics, the list of held disks, and
//! hand-over.

use super::world::{RunningProcess, World, until};
use crate::lateness::{retry_if_late, retry_timing_option};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Output, Stdio};

impl World {
    /// Runs `qctl disk VERB` on this host.
    pub(super) fn disk_verb(&self, arguments: &[&str]) -> Output {
        let mut qctl = Command::new(env!("CARGO_BIN_EXE_qctl"));
        qctl.args(["--json", "disk"]).args(arguments);
        qctl.arg("--host-files").arg(self.directory());
        qctl.output().unwrap()
    }
}

pub(super) fn document(output: &Output) -> Value {
    let document = serde_json::from_slice(&output.stdout).unwrap();
    crate::schema::assert_schema_valid(&document);
    document
}

#[test]
fn redirected_events_leave_stdout_to_the_command() {
    retry_if_late(|| {
        let world = World::new();
        let log = world.file("events");
        let to_file = format!("--events={}", log.display());
        for (events, on_stderr) in [
            ("--events=none", false),
            ("--events=stderr", true),
            (&to_file, false),
        ] {
            let mut qctl = world.qctl(1, &[events]);
            let output = qctl.args(["--", "echo", "it"]).output().unwrap();
            let stderr = String::from_utf8(output.stderr).unwrap();
            for line in stderr.lines() {
                super::record_lateness(&serde_json::from_str(line).unwrap_or_default());
            }
            assert_eq!(output.status.code(), Some(0), "{stderr}");
            assert_eq!(String::from_utf8(output.stdout).unwrap(), "it\n");
            assert_eq!(
                stderr.contains("\"event\":\"owner\""),
                on_stderr,
                "{stderr}"
            );
        }
        assert!(
            std::fs::read_to_string(&log)
                .unwrap()
                .contains("\"event\":\"owner\"")
        );
        // Errors are still printed.
        let mut qctl = world.qctl(1, &["--events=none"]);
        let output = qctl.args(["--", "no-such-program"]).output().unwrap();
        assert!(output.stdout.is_empty());
        assert!(
            String::from_utf8(output.stderr)
                .unwrap()
                .contains("\"code\": 127")
        );
    });
}

fn scrape(address: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\nHost: q\r\n\r\n")
        .unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).unwrap();
    page
}

/// Runs `arbitrate` until it has defended the disk, and returns its metrics at that time.
pub(crate) fn metrics_of_an_owner() -> String {
    let world = World::new();
    let mut qctl = world.start(1, &["--metrics=0"], &[]);
    let address = loop {
        let text = qctl.until("remark")["text"].as_str().unwrap().to_owned();
        if let Some(rest) = text.strip_prefix("metrics at http://") {
            break rest.trim_end_matches("/metrics").to_owned();
        }
    };
    qctl.until("owner");
    qctl.until("defended");
    let page = scrape(&address);
    qctl.signal(Signal::SIGTERM);
    assert_eq!(qctl.wait_for_exit().0, Some(0));
    page
}

#[test]
fn owner_metrics_include_proof_age_and_headroom() {
    retry_if_late(|| {
        let page = metrics_of_an_owner();
        let value = |name: &str| {
            let line = page.lines().find(|line| line.starts_with(name));
            let text = line
                .unwrap_or_else(|| panic!("{name}: {page}"))
                .rsplit(' ')
                .next();
            text.unwrap().parse::<f64>().unwrap()
        };
        assert_eq!(value("qctl_disk_owner"), 1.0);
        assert!(value("qctl_disk_io_seconds_count") >= 1.0);
        assert!(value("qctl_disk_lease_age_seconds") >= 0.0);
        assert!(value("qctl_watchdog_headroom_seconds") > 0.0);
        assert_eq!(value("qctl_pr_registered_paths"), 1.0);
    });
}

#[test]
fn host_lists_held_disks_and_hands_one_over_to_a_named_node() {
    retry_if_late(|| {
        let world = World::new();
        let none = world.disk_verb(&["held"]);
        assert_eq!(none.status.code(), Some(36));
        assert_eq!(document(&none)["disks"].as_array().unwrap().len(), 0);
        world.create_log("qctl");
        let mut owner = world.start(1, &["--log=disk"], &["sleep", "1000"]);
        owner.until("command-started");
        let disk = world.disk(1);
        until("the owner's note", || {
            (document(&world.disk_verb(&["held"]))["disks"][0]["state"] == "owner").then_some(())
        });
        // No node is waiting, so the owner keeps running.
        let alone = world.disk_verb(&["hand-over", &disk, "--to=2"]);
        assert_eq!(alone.status.code(), Some(105));
        let mut next: RunningProcess = world.start(2, &["--wait", "--log=disk"], &[]);
        let held = until("node 2 to be seen waiting", || {
            let held = world.disk_verb(&["held"]);
            assert_eq!(held.status.code(), Some(0));
            let disks = document(&held)["disks"].as_array().unwrap().clone();
            let mine = disks
                .into_iter()
                .find(|held| held["disk"] == disk.as_str())?;
            (mine["waiting"] == serde_json::json!([2])).then_some(mine)
        });
        assert_eq!(
            (&held["state"], &held["node"]),
            (&"owner".into(), &1.into())
        );
        assert_eq!(held["pid"], owner.process.id());
        let stranger = world.disk_verb(&["hand-over", &disk, "--to=3"]);
        assert_eq!(stranger.status.code(), Some(105));
        let handed = world.disk_verb(&["hand-over", &disk, "--to=2"]);
        let report = document(&handed);
        assert_eq!(handed.status.code(), Some(0), "{report}");
        assert_eq!((&report["from"], &report["to"]), (&1.into(), &2.into()));
        next.until("owner");
        let (ended, rest) = owner.wait_for_exit();
        assert_eq!(ended, Some(128 + 15), "{rest}");
    });
}

#[test]
fn the_host_files_variable_confines_an_arbiter() {
    retry_if_late(|| {
        let world = World::new();
        let qctl = |arguments: &[&str]| {
            let mut qctl = Command::new(env!("CARGO_BIN_EXE_qctl"));
            qctl.arg("--json")
                .args(arguments)
                .env("QCTL_HOST_FILES", world.file("host"))
                .stdout(Stdio::piped());
            qctl
        };
        let mut arbitrate = qctl(&["arbitrate", "--node=1", &world.disk(1)]);
        arbitrate.args(retry_timing_option(&[]));
        let mut owner = RunningProcess::spawn(arbitrate);
        owner.until("owner");
        assert!(world.file("host/state").is_dir() && world.file("host/run").is_dir());
        let held = until("the owner's note", || {
            let held = document(&qctl(&["disk", "held"]).output().unwrap());
            (held["disks"][0]["state"] == "owner").then_some(held)
        });
        assert_eq!(held["disks"][0]["pid"], owner.process.id());
    });
}

#[test]
fn a_simulated_host_opens_no_watchdog() {
    let world = World::new();
    // The device is a plain file, so a broken guard resets nothing.
    let device = world.file("device");
    std::fs::write(&device, "").unwrap();
    let options = ["--takeover=8s", "--watchdog", device.to_str().unwrap()];
    let mut by_variable = Command::new(env!("CARGO_BIN_EXE_qctl"));
    by_variable
        .args(["--json", "arbitrate", "--node=1", &world.disk(1)])
        .args(options)
        .env("QCTL_HOST_FILES", world.file("host"));
    for mut qctl in [world.qctl(1, &options), by_variable] {
        let output = qctl.output().unwrap();
        let report = document(&output).to_string();
        assert_eq!(output.status.code(), Some(1), "{report}");
        assert!(report.contains("must not reset the real one"), "{report}");
    }
    assert_eq!(std::fs::read(device).unwrap(), b"");
}

#[test]
fn an_election_is_listed_under_its_own_disk() {
    use quorum::election::{State, StateError};

    #[derive(Default)]
    struct Empty;

    impl State for Empty {
        fn apply(&mut self, _record: &[u8]) -> Result<(), StateError> {
            Ok(())
        }

        fn snapshot(&self) -> Vec<u8> {
            Vec::new()
        }

        fn restore(_snapshot: &[u8]) -> Result<Self, StateError> {
            Ok(Self)
        }
    }

    let disk = quorum::testing::Disk::new().unwrap();
    let _campaign = disk.election(7).open::<Empty>().unwrap().campaign();
    let qctl = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command.env("QCTL_HOST_FILES", disk.host_files(7));
        command
            .args(["--json", "disk"])
            .args(words)
            .output()
            .unwrap()
    };
    let listed = until("the election is listed", || {
        document(&qctl(&["held"]))["disks"].get(0).cloned()
    });
    assert_eq!(listed["by"], "election");
    assert_eq!(listed["node"], 7);
    let refused = qctl(&["hand-over", "another-disk"]);
    assert!(format!("{refused:?}").contains("no `qctl arbitrate` process or election"));
}
