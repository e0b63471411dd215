//! What `qctl log history` says about terms that real contenders have ended in every way. Pauses
//! are in `iscsi/pauses.rs`.

use super::world::{RunningProcess, WAIT_TIMEOUT, World};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

const SLEEP: &[&str] = &["sleep", "600"];
const LOG: &[&str] = &["--log=disk", "--wait"];

fn qctl(arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
    let output = command.args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns these fields of each term.
fn story(log: &str, fields: &[&str]) -> Value {
    let history = serde_json::from_str(&qctl(&["--json", "log", "history", log])).unwrap();
    crate::schema::assert_schema_valid(&history);
    let terms = history["terms"].as_array().unwrap().iter();
    let pick = |term: &Value| Value::from_iter(fields.iter().map(|name| term[name].clone()));
    terms.map(pick).collect()
}

fn start_command(world: &World, node: u8, options: &[&str]) -> RunningProcess {
    let mut owner = world.start(node, options, SLEEP);
    owner.until("command-started");
    owner
}

fn end_by(mut owner: RunningProcess, signal: Signal) {
    owner.signal(signal);
    owner.until("ended");
}

#[test]
fn each_term_says_why_it_began_and_how_it_ended() {
    retry_if_late(|| {
        let world = World::new();
        world.create_log("qctl");
        let mut crashing = world.start(1, LOG, &["sh", "-c", "kill -KILL $$"]);
        assert_eq!(crashing.until("ended")["code"], 137);
        end_by(start_command(&world, 2, LOG), Signal::SIGUSR2);
        let owner = start_command(&world, 1, LOG);
        let mut standby = world.start(2, LOG, SLEEP);
        standby.until("lost");
        drop(owner);
        standby.until("command-started");
        standby.signal(Signal::SIGKILL);
        standby.wait_for_exit();
        // Another nexus, because the keeper of the killed process may still hold the lock.
        let mut returned = world.qctl(2, LOG);
        let arguments = returned.get_args().map(|it| it.to_str().unwrap());
        let arguments = Vec::from_iter(arguments.map(|it| it.replace("=n2", "=n2-again")));
        returned = Command::new(env!("CARGO_BIN_EXE_qctl"));
        returned.args(arguments).stdout(Stdio::piped());
        let mut returned = RunningProcess::spawn(returned);
        returned.until("owner");
        end_by(returned, Signal::SIGTERM);

        let log = world.disk(9);
        let fields = ["node", "began", "cause", "ended", "exit_status"];
        assert_eq!(
            story(&log, &fields),
            json!([
                [1, "first", "first", "exited", 137],
                [2, "hand-over", "failover", "hand-over", 143],
                [1, "hand-over", "hand-over", "interrupted", null],
                [2, "takeover", "takeover", "interrupted", null],
                [2, "restart", "recovery", "stopped", null],
            ])
        );
        let times = story(&log, &["gap_ms", "gap_at_most_ms", "end"]);
        let is_known = |term: usize| [0, 1, 2].map(|field| !times[term][field].is_null());
        assert_eq!(
            [0, 1, 2, 3, 4].map(is_known),
            [
                [false, false, true],
                [true, false, true],
                [true, false, false],
                [false, true, false],
                [false, false, true],
            ],
            "{times}"
        );
        let text = qctl(&["log", "history", &log]);
        assert!(text.contains("exit status 137 (SIGKILL)"), "{text}");
    });
}

#[test]
fn clean_stop_under_scsi2_is_no_interruption() {
    retry_if_late(|| {
        let world = World::new();
        let log = world.create_log_file("qctl");
        let options = ["--mode=scsi2", "--wait", "--log", &log];
        end_by(start_command(&world, 1, &options), Signal::SIGTERM);
        let mut failing = world.start(2, &options, &["sh", "-c", "exit 3"]);
        assert_eq!(failing.until("ended")["code"], 3);
        assert_eq!(
            story(&log, &["cause", "ended", "exit_status"]),
            json!([["first", "stopped", 143], ["hand-over", "exited", 3]])
        );
    });
}

#[test]
fn election_records_a_resignation_and_the_death_of_its_leader() {
    let example = Path::new(env!("CARGO_BIN_EXE_qctl")).with_file_name("examples/leader");
    if !example.exists() {
        return test_support::skip("the example is not built; `cargo test --workspace` builds it");
    }
    let world = World::new();
    let lead = |node: u8| {
        let mut command = Command::new(&example);
        command
            .args([&world.disk(node), &node.to_string(), "medium"])
            .env("QCTL_HOST_FILES", world.directory())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let leader = RunningProcess::spawn(command);
        leader.lines.recv_timeout(WAIT_TIMEOUT).unwrap();
        leader
    };
    drop(lead(1));
    let mut second = lead(2);
    writeln!(second.process.stdin.as_ref().unwrap()).unwrap();
    let mut lines = std::iter::from_fn(|| second.lines.recv_timeout(WAIT_TIMEOUT).ok());
    assert!(lines.any(|line| line == "resigned: Ok(())"));
    second.process.kill().unwrap();
    let terms = story(&world.disk(9), &["node", "cause", "ended"]);
    assert_eq!(terms[0], json!([1, "first", "interrupted"]));
    assert_eq!(terms[1], json!([2, "takeover", "resigned"]));
}

#[test]
fn text_events_can_show_the_time_of_day() {
    retry_if_late(|| {
        let world = World::new();
        let json = world.qctl(1, &["--timestamps"]);
        let mut arguments = Vec::from_iter(json.get_args().skip(1).map(|it| it.to_str().unwrap()));
        arguments.extend(["--", "true"]);
        let text = qctl(&arguments);
        let owner = text.lines().find(|line| line.contains("OWNER")).unwrap();
        let form = owner.replace(|letter: char| letter.is_ascii_digit(), "0");
        assert!(
            form.starts_with("0000-00-00T00:00:00.000Z  OWNER"),
            "{text}"
        );
    });
}

#[test]
fn salvage_warns_only_while_the_log_may_have_an_owner() {
    retry_if_late(|| {
        let world = World::new();
        world.create_log("qctl");
        let salvage = |name: &str, option: &str| {
            let (log, new) = (world.disk(9), world.file(name));
            let words = [
                "--json",
                "log",
                "salvage",
                &log,
                new.to_str().unwrap(),
                option,
            ];
            serde_json::from_str::<Value>(&qctl(&words)).unwrap()
        };
        let owner = start_command(&world, 1, LOG);
        let (plan, report) = (salvage("live", "--dry-run"), salvage("live", "--yes"));
        end_by(owner, Signal::SIGTERM);
        let warning = report["warning"].as_str().unwrap();
        assert!(warning.contains("node 1 (key "), "{warning}");
        assert!(
            plan["remarks"]
                .as_array()
                .unwrap()
                .contains(&report["warning"])
        );
        assert!(salvage("stopped", "--yes")["warning"].is_null());
    });
}
