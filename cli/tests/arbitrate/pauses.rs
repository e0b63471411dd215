//! `--again` and `--freeze-for`. The labs `freeze-for.*` have the long pauses, and tgt.

use super::world::{RunningProcess, World, depose_owner, until, until_dead};
use crate::lateness::retry_if_late;
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use quorum_arbiter::keeper::Family;
use std::io::{BufRead, BufReader};
use std::process::Command;
use test_support::assert_safe;

const SLEEP: &[&str] = &["sleep", "600"];

fn qctl() -> Command {
    Command::new(env!("CARGO_BIN_EXE_qctl"))
}

fn next_command(owner: &mut RunningProcess) -> i32 {
    owner.until("command-started")["pid"]
        .as_i64()
        .unwrap()
        .try_into()
        .unwrap()
}

#[test]
fn again_follows_a_loss_but_not_a_stop_request() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &["--again"], SLEEP);
        let first = next_command(&mut owner);
        depose_owner(&world);
        owner.until("again");
        until_dead(first);
        assert_ne!(next_command(&mut owner), first);
        owner.signal(Signal::SIGTERM);
        assert_eq!(owner.wait_for_exit().0, Some(143));
    });
}

#[test]
fn epochs_rise_through_a_log_that_was_restored_between_two_terms() {
    retry_if_late(|| {
        let world = World::new();
        let log = world.file("log");
        let mut create = qctl();
        create.args(["log", "create", "--size=4MiB", "--cluster=qctl"]);
        assert!(create.arg(&log).output().unwrap().status.success());
        let backup = world.file("backup");
        std::fs::copy(&log, &backup).unwrap();
        let option = format!("--log={}", log.display());
        let mut owner = world.start(1, &["--again", &option], SLEEP);
        next_command(&mut owner);
        std::fs::rename(&backup, &log).unwrap();
        depose_owner(&world);
        next_command(&mut owner);
        let printed = format!("{:?}", owner.seen);
        assert!(printed.contains("replaced by an older one"), "{printed}");
        let claims = owner.seen.iter().filter(|it| it["event"] == "log-claimed");
        let epochs: Vec<_> = claims.map(|claim| claim["epoch"].as_u64()).collect();
        assert!(epochs.is_sorted_by(|a, b| a < b), "{epochs:?}");
    });
}

#[test]
fn commands_own_exit_is_final_even_with_the_code_of_a_loss() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &["--again"], &["sh", "-c", "exit 106"]);
        assert_eq!(owner.until("ended")["code"], 106);
    });
}

#[test]
fn again_refuses_another_disk_under_the_same_name() {
    retry_if_late(|| {
        let (world, other) = (World::new(), World::new());
        other.create_log("qctl");
        let mut owner = world.start(1, &["--again"], SLEEP);
        next_command(&mut owner);
        for file in std::fs::read_dir(other.directory()).unwrap().flatten() {
            if file.file_name().to_string_lossy().starts_with("disk") {
                std::fs::rename(file.path(), world.directory().join(file.file_name())).unwrap();
            }
        }
        owner.signal(Signal::SIGUSR2);
        let warnings = BufReader::new(owner.process.stderr.take().unwrap()).lines();
        let reader = std::thread::spawn(|| {
            warnings
                .map_while(Result::ok)
                .any(|it| it.contains("now leads to"))
        });
        until("a warning", || reader.is_finished().then_some(()));
        assert!(reader.join().unwrap());
        assert_eq!(world.registrations(), 0);
    });
}

/// `posix_spawn` sleeps uninterruptibly, like I/O on a paused disk, while its child opens a FIFO.
#[test]
fn process_that_is_blocked_in_the_kernel_gets_sigstop() {
    if Command::new("python3").arg("--version").output().is_err() {
        return test_support::skip("python3 is missing");
    }
    let world = World::new();
    let script = "mkfifo fifo; python3 -c 'import os; os.posix_spawn(\"/bin/true\", [\"true\"], {}, \
        file_actions=[(os.POSIX_SPAWN_OPEN, 0, \"fifo\", 0, 0)])' & echo $! >pid; wait";
    let mut shell = Command::new("sh")
        .args(["-c", script])
        .current_dir(world.directory())
        .spawn()
        .unwrap();
    let family = Family::new(Some(Pid::from_raw(shell.id().cast_signed())), None);
    let file = format!("/proc/{}/status", world.wait_for_number_in_file("pid"));
    let status = || std::fs::read_to_string(&file).unwrap();
    until("the process to block", || {
        (family.members().len() == 2 && status().contains("State:\tD")).then_some(())
    });
    family.freeze();
    let after = status();
    family.kill();
    shell.wait().unwrap();
    let pending = after
        .lines()
        .find_map(|it| it.strip_prefix("ShdPnd:\t"))
        .unwrap();
    let sigstop = 1 << (Signal::SIGSTOP as u8 - 1);
    assert_ne!(
        u64::from_str_radix(pending, 16).unwrap() & sigstop,
        0,
        "{after}"
    );
}

#[test]
fn again_follows_a_hand_over() {
    retry_if_late(|| {
        let world = World::new();
        let mut first = world.start(1, &["--again"], SLEEP);
        next_command(&mut first);
        let mut second = world.start(2, &["--wait"], &[]);
        second.until("lost");
        let handed = qctl()
            .args(["disk", "hand-over", &world.disk(1), "--host-files"])
            .arg(world.directory())
            .output()
            .unwrap();
        assert!(handed.status.success(), "{handed:?}");
        first.until("again");
        drop(second);
        next_command(&mut first);
    });
}

#[test]
fn frozen_command_is_killed_once_another_node_has_held_the_disk() {
    retry_if_late(|| {
        let world = World::new();
        let mut first = world.start(1, &["--freeze-for=90s"], SLEEP);
        let pid = next_command(&mut first);
        first.signal(Signal::SIGSTOP);
        assert_eq!(
            world.start(2, &["--wait"], &["true"]).wait_for_exit().0,
            Some(0)
        );
        first.signal(Signal::SIGCONT);
        first.until("ended");
        let ran = ["command-thawed", "command-terminating"]
            .map(|name| first.seen.iter().any(|it| it["event"] == name));
        assert_safe!(ran == [false; 2], "{:#?}", first.seen);
        until_dead(pid);
        first.assert_exits_as_lost();
    });
}

#[test]
fn demo_keeps_its_command_through_a_pause() {
    retry_if_late(|| {
        let output = qctl()
            .args(["--json", "demo", "--pause=2s"])
            .output()
            .unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        for line in printed.lines() {
            crate::lateness::record_lateness(&serde_json::from_str(line).unwrap());
        }
        assert!(
            output.status.success() && printed.contains("command-thawed"),
            "{printed}"
        );
    });
}

#[test]
fn unsafe_freezes_are_refused() {
    let world = World::new();
    let mount = format!("--mount={}:/srv", world.directory().display());
    for (option, command, words) in [
        ("--mode=scsi2", SLEEP, "needs persistent reservations"),
        ("--watchdog=/dev/null", SLEEP, "--watchdog"),
        (mount.as_str(), SLEEP, "is not part of"),
        ("--wait", &[], "CMD"),
    ] {
        let (code, printed) = world
            .start(1, &["--again", "--freeze-for=9s", option], command)
            .wait_for_exit();
        assert!(
            code == Some(1) && printed.contains(words),
            "{option}: {printed}"
        );
    }
}

#[test]
fn steady_contest_is_printed_once() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &[], &[]);
        owner.until("owner");
        let (json, mut text) = (world.qctl(2, &["--wait"]), qctl());
        text.args(json.get_args().skip(1))
            .arg("--events")
            .arg(world.file("timeline"));
        let mut waiting = text.spawn().unwrap();
        for _ in 0..3 {
            owner.until("removed");
        }
        waiting.kill().and_then(|()| waiting.wait()).unwrap();
        let timeline = std::fs::read_to_string(world.file("timeline")).unwrap();
        let counts =
            ["  registered ", "  waiting ", "  lost "].map(|it| timeline.matches(it).count());
        assert_eq!(counts, [1; 3], "{timeline}");
    });
}

#[test]
fn again_follows_a_claim_that_the_disk_refuses() {
    retry_if_late(|| {
        let world = World::new();
        world.create_log("qctl");
        let options = [
            "--again",
            "--log",
            "disk",
            "--fault",
            "WRITE: sense 02/04/0a",
        ];
        world.start(1, &options, SLEEP).until("again");
    });
}
