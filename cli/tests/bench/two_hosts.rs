//! Tests `bench failover --with`. A mock ssh starts the other host's agent.

use super::series;
use super::world::{assert_fails, result_of};
use crate::iscsi::world::{Disk, RunningProcess, until};
use crate::lateness::retry_if_late;
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{LocalFlags, tcgetattr};
use nix::unistd::Pid;
use std::process::Command;

const AGENT: &str = r#""$QCTL" bench agent"#;

/// A filter that moves the agent's clock 31 years ahead.
const SHIFT_CLOCK: &str =
    r#"sed -uE 's/_ns":/&000000000000000000/; s/_ns":[0-9]*([0-9]{18})/_ns":1\1/'"#;

/// Builds the benchmark's command. `script` stands for ssh and the other host.
fn bench_with(disk: &Disk, script: &str, options: &str) -> Command {
    let script = format!("printf 'Welcome \\377\\n'; echo $$ >ssh.pid\n{script}\n");
    std::fs::write(disk.hosts.file("ssh.sh"), script).unwrap();
    let mut command = disk.bench(&format!("failover DISK --with b {options}"));
    command
        .env("QCTL_SSH_COMMAND", "sh ssh.sh")
        .env("QCTL", env!("CARGO_BIN_EXE_qctl"));
    command
}

/// Starts a long benchmark, and waits until both hosts have keys on the disk.
fn start(disk: &Disk, script: &str) -> RunningProcess {
    let mut bench = RunningProcess::spawn(bench_with(disk, script, "--yes --profile classic"));
    bench.until("began");
    disk.wait_for_keys(2);
    bench
}

fn wait_for_cleanup(disk: &Disk) {
    // The agent removes its directory last. That of the benchmark itself stays.
    let directories = || disk.hosts.file("tmp").read_dir().unwrap().count();
    until("the agent to end", || (directories() == 1).then_some(()));
    assert!(disk.is_unused());
}

fn measure_in_both_directions(cause: &str, options: &str) {
    retry_if_late(|| {
        let disk = Disk::serve_with_qctl(&[]);
        let options = format!(
            "--yes --runs 2 --cause {} {options}",
            cause.replace(' ', "-")
        );
        let script = format!("{AGENT} | {SHIFT_CLOCK}");
        let began = std::time::Instant::now();
        let outcome = result_of(&mut bench_with(&disk, &script, &options), 0);
        let whole_ms = began.elapsed().as_secs_f64() * 1e3;
        assert_eq!(outcome["conditions"]["other_host"]["name"], "b");
        for what in ["next owner", "uncertainty"] {
            let summary = &series(&outcome, &format!("owner {cause}: {what}"))["summary"];
            assert_eq!(summary["n"], 2);
            assert!(summary["min"].as_f64().unwrap() > 0.0, "{summary}");
            assert!(summary["max"].as_f64().unwrap() < whole_ms, "{summary}");
        }
        disk.assert_bench_left_nothing();
    });
}

#[test]
fn hosts_with_different_clocks_replace_each_other() {
    measure_in_both_directions("killed", "");
}

#[test]
#[ignore = "slow; `.ci/long` runs it"]
fn the_other_causes_and_scsi2_work_between_hosts() {
    measure_in_both_directions("stopped", "");
    measure_in_both_directions("cut off", "");
    measure_in_both_directions("killed", "--mode scsi2");
}

#[test]
fn both_hosts_must_see_one_unused_disk() {
    let serve = || Disk::serve_with_qctl(&["--serial=SAME"]);
    let (disk, clone, other) = (serve(), serve(), Disk::serve_with_qctl(&[]));
    let second = |disk: &Disk| format!("--yes --second {}", disk.url);
    for (script, options, code, reason) in [
        (AGENT, String::new(), 107, "requires --yes"),
        (AGENT, "--log file".to_owned(), 1, "must be on the disk"),
        ("exit 127", "--yes".to_owned(), 35, "cannot run the second"),
        (AGENT, second(&other), 105, "not the same disk"),
        (AGENT, second(&clone), 107, "it is a clone"),
        (
            AGENT,
            second(&clone) + " --mode scsi2",
            107,
            "it is a clone",
        ),
    ] {
        assert_fails(&mut bench_with(&disk, script, &options), code, reason);
        disk.assert_bench_left_nothing();
    }
    let register = ["disk", "pr", "register", &clone.url, "--key=0x1"];
    assert_eq!(clone.hosts.run(3, &register).0, Some(0));
    let mut bench = bench_with(&disk, AGENT, &second(&clone));
    assert_fails(&mut bench, 107, "on b: the disk has registered keys");
    assert!(!clone.is_unused());
}

#[test]
fn an_interrupt_removes_only_the_keys_of_the_benchmark() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = start(&disk, AGENT);
    let register = ["disk", "pr", "register", &disk.url, "--key=0x1"];
    assert_eq!(disk.hosts.run(3, &register).0, Some(0));
    bench.signal(Signal::SIGINT);
    bench.wait_for_exit();
    let unregister = ["disk", "pr", "unregister", &disk.url];
    assert!(!disk.is_unused());
    assert_eq!(disk.hosts.run(3, &unregister).0, Some(0));
    disk.assert_bench_left_nothing();
}

#[test]
fn an_interrupt_at_the_password_prompt_restores_the_echo() {
    let disk = Disk::serve_with_qctl(&[]);
    let terminal = nix::pty::openpty(None, None).unwrap();
    let has_echo = || {
        tcgetattr(&terminal.slave)
            .unwrap()
            .local_flags
            .contains(LocalFlags::ECHO)
    };
    let mut command = bench_with(&disk, "stty -echo <&2; exec cat", "--yes");
    command.stdin(terminal.slave.try_clone().unwrap());
    command.stderr(terminal.slave.try_clone().unwrap());
    let mut bench = RunningProcess::spawn(command);
    until("the prompt", || (!has_echo()).then_some(()));
    bench.signal(Signal::SIGINT);
    assert_eq!(bench.wait_for_exit().0, Some(130));
    assert!(has_echo());
}

#[test]
fn this_host_cleans_up_if_the_other_dies() {
    let disk = Disk::serve_with_qctl(&[]);
    let mut bench = start(&disk, &format!("exec {AGENT}"));
    let pid = std::fs::read_to_string(disk.hosts.file("ssh.pid")).unwrap();
    kill(Pid::from_raw(pid.trim().parse().unwrap()), Signal::SIGKILL).unwrap();
    let (code, printed) = bench.wait_for_exit();
    assert_eq!(code, Some(35), "{printed}");
    assert!(
        printed.contains("the connection to b was lost"),
        "{printed}"
    );
    assert!(disk.is_unused());
}

#[test]
fn the_other_host_cleans_up_if_this_one_dies() {
    let disk = Disk::serve_with_qctl(&[]);
    let bench = start(&disk, &format!("cat | {AGENT}"));
    bench.signal(Signal::SIGKILL);
    wait_for_cleanup(&disk);
}

#[test]
#[ignore = "slow; `.ci/long` runs it"]
fn the_other_host_cleans_up_if_the_connection_goes_silent() {
    let disk = Disk::serve_with_qctl(&[]);
    // The agent opens its input for writing too, so the input never ends.
    let bench = start(
        &disk,
        &format!("mkfifo input; {AGENT} <>input & cat >input"),
    );
    bench.signal(Signal::SIGKILL);
    wait_for_cleanup(&disk);
}
