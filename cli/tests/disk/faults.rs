//! Error reports for disks that hang, lie or truncate replies. An unknown outcome must be reported
//! as unknown.

use super::world::World;
use crate::shown::CliFixture as _;
use insta::assert_snapshot;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

fn registered_world() -> World {
    World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa"])
}

/// Runs `qctl --json` with the faults in `schedule` injected.
fn run_with_faults(world: &World, schedule: &str, arguments: &str) -> std::process::Output {
    let mut command = world.qctl("--json");
    command.args(["--fault", schedule]);
    command.args(arguments.split_whitespace()).output().unwrap()
}

fn error(output: &std::process::Output) -> Value {
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    crate::schema::assert_schema_valid(&document);
    assert_eq!(
        document["error"]["code"],
        output.status.code().unwrap(),
        "{document:#}"
    );
    document["error"].clone()
}

fn text_with_faults(world: &World, schedule: &str, arguments: &str) -> String {
    format!("{:#}", error(&run_with_faults(world, schedule, arguments)))
}

#[test]
fn hung_disk_times_out() {
    let world = registered_world();
    assert_snapshot!(text_with_faults(&world, "PR-IN: hang", "disk pr keys emu:q?nexus=a --timeout 1s"), @r#"
    {
      "code": 33,
      "outcome": "none",
      "message": "READ STATE timed out",
      "next": "check the path (dmesg, `qctl disk list`), or increase --timeout"
    }
    "#);
}

#[test]
fn a_change_that_is_not_answered_is_unknown() {
    let world = registered_world();
    let line = "disk pr reserve emu:q?nexus=a --type we --timeout 1s";
    assert_snapshot!(text_with_faults(&world, "PR-RESERVE: timeout-with-effect", line), @r#"
    {
      "code": 33,
      "outcome": "unknown",
      "message": "PR RESERVE timed out",
      "next": "qctl disk show 'emu:q?nexus=a'   (shows the current state)"
    }
    "#);
    assert_eq!(world.code("disk pr holder emu:q?nexus=a"), 0);
}

#[test]
fn dropped_connection_leaves_the_outcome_unknown() {
    let world = registered_world();
    let line = "disk pr reserve emu:q?nexus=a --type we";
    let output = run_with_faults(&world, "PR-RESERVE: transport", line);
    assert_eq!(output.status.code(), Some(112));
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(document["outcome"], "unknown");
    // Reading the disk's state back shows that the change happened. The command must still not
    // claim success.
    assert_eq!(document["after"]["reservation"]["key"], "0xa");
    assert_snapshot!(format!("{:#}", error(&output)), @r#"
    {
      "code": 112,
      "outcome": "unknown",
      "message": "PR RESERVE failed with a transport error: the connection was dropped (injected)",
      "next": "qctl disk show 'emu:q?nexus=a'   (shows the current state)"
    }
    "#);
}

#[test]
fn read_back_detects_a_false_good_status() {
    let world = registered_world();
    assert_snapshot!(text_with_faults(&world, "PR-RESERVE: lie", "disk pr reserve emu:q?nexus=a --type we"), @r#"
    {
      "code": 112,
      "outcome": "unknown",
      "message": "the disk returned GOOD, but nobody holds a reservation",
      "next": "qctl disk show 'emu:q?nexus=a'   (shows the current state)"
    }
    "#);
    assert_snapshot!(text_with_faults(&world, "REGISTER: lie", "disk pr unregister emu:q?nexus=a"), @r#"
    {
      "code": 112,
      "outcome": "unknown",
      "message": "the disk returned GOOD, but this host is still registered",
      "next": "qctl disk show 'emu:q?nexus=a'   (shows the current state)"
    }
    "#);
}

#[test]
fn truncated_reply_is_rejected() {
    let world = registered_world();
    for length in [0, 1, 7, 8, 15, 24, 40] {
        let schedule = format!("PR-IN: truncate {length}");
        let error = error(&run_with_faults(
            &world,
            &schedule,
            "disk pr status emu:q?nexus=a",
        ));
        assert_eq!((length, &error["code"]), (length, &Value::from(35)));
    }
    assert_snapshot!(text_with_faults(&world, "PR-IN: truncate 4", "disk pr status emu:q?nexus=a"), @r#"
    {
      "code": 35,
      "outcome": "none",
      "message": "READ STATE returned an invalid reply: READ FULL STATUS: received 4 bytes, expected 8",
      "next": "qctl --trace disk show 'emu:q?nexus=a'   (every command and its answer)"
    }
    "#);
}

#[test]
fn sense_becomes_the_exit_code_of_its_kind() {
    let world = registered_world();
    let line = "disk pr reserve emu:q?nexus=a --type we";
    for (sense, code) in [
        ("02/04/01", 2),
        ("03/11/00", 3),
        ("04/44/00", 3),
        ("05/20/00", 9),
        ("05/24/00", 5),
        ("06/2a/05", 6),
        ("0e/1d/00", 14),
    ] {
        let output = run_with_faults(&world, &format!("PR-RESERVE: sense {sense}"), line);
        assert_eq!((sense, output.status.code()), (sense, Some(code)));
        assert_eq!(error(&output)["outcome"], "none");
    }
    // An aborted change may have been executed in part.
    let aborted = run_with_faults(&world, "PR-RESERVE: sense 0b/00/00", line);
    assert_eq!(aborted.status.code(), Some(112));
    assert_eq!(error(&aborted)["outcome"], "unknown");
    assert_eq!(world.code("disk pr holder emu:q?nexus=a"), 36);
}

#[test]
fn unit_attention_on_a_change_is_reported_without_retry() {
    let world = registered_world();
    let line = "disk pr reserve emu:q?nexus=a --type we";
    assert_snapshot!(text_with_faults(&world, "PR-RESERVE: sense 06/2a/03", line), @r#"
    {
      "code": 6,
      "outcome": "none",
      "message": "PR RESERVE was not performed: a unit attention was pending (2A/03, another initiator cleared all reservations and registrations)",
      "next": "the unit attention is now cleared; check what changed with `qctl disk show 'emu:q?nexus=a'`, then try again"
    }
    "#);
}

#[test]
fn show_prints_partial_results_for_a_faulty_disk() {
    let world = registered_world();
    let output = run_with_faults(&world, "on PR-IN: drop", "disk show emu:q?nexus=a");
    assert_eq!(output.status.code(), Some(35));
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(document["schema"], "disk-show/1");
    assert!(document["state"]["unreadable"].is_string(), "{document:#}");
}

#[test]
fn a_schedule_that_is_wrong_is_refused() {
    let world = World::with_disk();
    assert_snapshot!(text_with_faults(&world, "sometimes: fail", "disk show emu:q?nexus=a"), @r#"
    {
      "code": 1,
      "outcome": "none",
      "message": "--fault: line 1, column 1: unknown command `sometimes`; expected one of: any, opcode, READ, WRITE, SYNC, CAW, TUR, INQUIRY, SPC2, RESERVE, RELEASE, PR-IN, PR-OUT, REGISTER, PR-RESERVE, PR-RELEASE, CLEAR, PREEMPT, ABORT, MOVE, RESET, LONG",
      "next": "correct the fault schedule given to --fault"
    }
    "#);
    assert_snapshot!(text_with_faults(&world, "any: power-cycle", "disk show emu:q?nexus=a"), @r#"
    {
      "code": 1,
      "outcome": "none",
      "message": "--fault: `on any: power-cycle` is supported only by the emulated unit and the target",
      "next": "correct the fault schedule given to --fault"
    }
    "#);
}

/// Starts `qctl` with a fault schedule, and waits until it has sent `verb`.
fn spawn_until_sent(
    world: &World,
    schedule: &str,
    arguments: &str,
    verb: &str,
) -> std::process::Child {
    let mut command = world.qctl("--json --trace");
    command.args(["--fault", schedule]);
    command.args(arguments.split_whitespace());
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut trace = BufReader::new(child.stderr.take().unwrap()).lines();
    while !trace.next().unwrap().unwrap().contains(verb) {}
    // Drain the rest of the trace so that the program does not block.
    std::thread::spawn(move || trace.for_each(drop));
    child
}

fn interrupt(child: &std::process::Child) {
    kill(
        Pid::from_raw(child.id().try_into().unwrap()),
        Signal::SIGINT,
    )
    .unwrap();
}

#[test]
fn an_interrupted_change_finishes_its_read_back() {
    let world = registered_world();
    let line = "disk pr reserve emu:q?nexus=a --type we";
    let child = spawn_until_sent(&world, "PR-RESERVE: delay 1s", line, "-> PR RESERVE");
    interrupt(&child);
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(document["after"]["reservation"]["key"], "0xa");
}

#[test]
fn a_change_that_is_interrupted_twice_is_unknown() {
    let world = registered_world();
    let line = "disk pr reserve emu:q?nexus=a --type we --timeout 1h";
    let mut child = spawn_until_sent(&world, "PR-RESERVE: hang", line, "-> PR RESERVE");
    // Send the signal repeatedly until the process exits, because pending signals of the same kind
    // coalesce.
    while child.try_wait().unwrap().is_none() {
        interrupt(&child);
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_snapshot!(format!("{:#}", error(&child.wait_with_output().unwrap())), @r#"
    {
      "code": 112,
      "outcome": "unknown",
      "message": "interrupted twice, before the change could be read back",
      "next": "`qctl disk show` prints the current state"
    }
    "#);
}

#[test]
fn a_hangup_during_the_wait_of_a_clear_leaves_no_temporary_key() {
    let world = registered_world();
    world.run_pr("reserve emu:q?nexus=a --type we");
    let before = world.state("q");
    // Use `env` to restore the default SIGHUP action, in case the tests run under `nohup`.
    let mut child = std::process::Command::new("env")
        .args(["--default-signal=HUP", env!("CARGO_BIN_EXE_qctl")])
        .args("disk pr clear emu:q?nexus=new --unregistered --wait 10m --yes".split(' '))
        .current_dir(world.directory())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    crate::running::until("the temporary key", || {
        (world.state("q") != before).then_some(())
    });
    kill(
        Pid::from_raw(child.id().try_into().unwrap()),
        Signal::SIGHUP,
    )
    .unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(11));
    assert_eq!(world.state("q"), before);
}
