//! Tests the owner's command and its keeper process. No matter which process fails, no part of the
//! command may keep running once the node no longer owns the disk.

use super::world::*;
use crate::lateness::retry_if_late;
use crate::processes::{
    guard_of, remove_guard, signal_all, stop_all_that_match_qctl, until_guard_has_listed,
};
use crate::running::RunningProcess;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

/// A deadline decades after boot, in nanoseconds.
const DISTANT_DEADLINE_NS: u64 = 1 << 60;

/// Returns a shell line that runs forever, with a grandchild detached from its session, process
/// group and parent.
fn process_tree_script(world: &World) -> String {
    let (child, deep) = (world.file("child"), world.file("deep"));
    let (child, deep) = (child.display(), deep.display());
    format!(
        "setsid sh -c 'setsid sh -c \"echo \\$\\$ > {deep}; exec sleep 1000\" & exit' & \
         echo $$ > {child}; exec sleep 1000"
    )
}

#[test]
fn command_gets_disk_and_key_and_its_status_is_propagated() {
    retry_if_late(|| {
        let world = World::new();
        let printed = world.file("said");
        let line = format!("echo $QCTL_DISK $QCTL_KEY > {}; exit 7", printed.display());
        let mut qctl = world.start(1, &[], &["sh", "-c", &line]);
        let key = qctl.until("owner")["key"].clone();
        assert_eq!(qctl.until("command-ended")["status"], 7);
        assert_eq!(qctl.until("stopped")["reason"], "released");
        assert_eq!(qctl.until("ended")["code"], 7);
        assert_eq!(qctl.wait_for_exit().0, Some(7));
        let printed = std::fs::read_to_string(printed).unwrap();
        assert_eq!(
            printed.trim(),
            format!("{} {}", world.disk(1), key.as_str().unwrap())
        );
        assert_eq!(world.registrations(), 0);
    });
}

#[test]
fn stop_sends_sigterm_and_keeps_the_command_status() {
    retry_if_late(|| {
        let world = World::new();
        for (line, expected) in [
            ("exec sleep 1000", 128 + 15),
            ("while :; do sleep 0.05; done", 3),
        ] {
            let file = world.file("ready");
            let trap = if expected == 3 {
                "trap 'exit 3' TERM;"
            } else {
                ""
            };
            let line = format!("{trap} echo $$ > {}; {line}", file.display());
            let mut qctl = world.start(1, &[], &["sh", "-c", &line]);
            // From here on the shell is ready for the TERM.
            world.wait_for_number_in_file("ready");
            std::fs::remove_file(file).unwrap();
            qctl.signal(Signal::SIGTERM);
            assert_eq!(qctl.until("command-ended")["status"], expected, "{line}");
            assert_eq!(qctl.until("stopped")["reason"], "released");
            assert_eq!(qctl.wait_for_exit().0, Some(expected));
        }
    });
}

#[test]
#[ignore = "slow"]
fn stop_while_settling_skips_the_command_and_leaves_the_disk_reserved() {
    retry_if_late(|| {
        let world = World::new();
        // The signal has to arrive within the settle time, which is long in this profile.
        let times = ["--profile=classic"];
        let mut first = world.start(1, &times, &[]);
        first.until("owner");
        first.signal(Signal::SIGKILL);
        // A node that preempts another holds the disk for the settle time before it becomes the
        // owner.
        let mut second = world.start(2, &times, &["sh", "-c", "exit 7"]);
        second.until("held");
        second.signal(Signal::SIGTERM);
        assert_eq!(second.until("stopped")["reason"], "released");
        let (code, printed) = second.wait_for_exit();
        assert_eq!(code, Some(24), "{printed}");
        assert!(printed.contains("it never ran"), "{printed}");
        assert_eq!(world.registrations(), 1);
    });
}

#[test]
fn stop_before_the_keeper_is_ready_skips_the_command() {
    retry_if_late(|| {
        let world = World::new();
        let mut early = 0;
        for _ in 0..20 {
            let mut qctl = world.start(1, &[], &["sh", "-c", "sleep 1000"]);
            qctl.until("owner");
            qctl.signal(Signal::SIGTERM);
            let (code, printed) = qctl.wait_for_exit();
            let started = printed.contains("command-started");
            assert_eq!(code, Some(if started { 143 } else { 24 }), "{printed}");
            early += u32::from(!started);
            if early > 2 {
                return;
            }
        }
    });
}

#[test]
fn ignored_sigchld_does_not_hide_the_status() {
    retry_if_late(|| {
        let world = World::new();
        let mut qctl = world.qctl(1, &[]);
        qctl.args(["--", "sh", "-c", "exit 3"]);
        let mut ignoring = Command::new("sh");
        ignoring
            .args(["-c", "trap '' CHLD; exec \"$0\" \"$@\""])
            .arg(qctl.get_program())
            .args(qctl.get_args())
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        assert_eq!(RunningProcess::spawn(ignoring).wait_for_exit().0, Some(3));
    });
}

#[test]
fn command_that_ignores_sigterm_is_killed_after_the_grace_period() {
    retry_if_late(|| {
        let world = World::new();
        let line = format!("trap '' TERM; {}", process_tree_script(&world));
        let mut qctl = world.start(1, &["--grace=200ms"], &["sh", "-c", &line]);
        qctl.until("command-started");
        let deep = world.wait_for_number_in_file("deep");
        qctl.signal(Signal::SIGTERM);
        qctl.until("command-terminating");
        qctl.until("command-killed");
        assert_eq!(qctl.until("ended")["code"], 128 + 9);
        assert_eq!(qctl.wait_for_exit().0, Some(128 + 9));
        until_dead(deep);
    });
}

#[test]
fn when_qctl_is_killed_its_command_and_all_descendants_die() {
    retry_if_late(|| {
        let world = World::new();
        let (qctl, child, deep) = start_process_tree(&world, &[]);
        assert!(is_alive(child) && is_alive(deep));
        qctl.signal(Signal::SIGKILL);
        until_dead(child);
        until_dead(deep);
        assert_eq!(world.registrations(), 1, "the disk is as the crash left it");
    });
}

#[test]
fn when_the_keeper_is_killed_nothing_is_left_and_the_disk_is_released() {
    retry_if_late(|| {
        let world = World::new();
        let (mut qctl, child, deep) = start_process_tree(&world, &[]);
        kill(Pid::from_raw(parent(child)), Signal::SIGKILL).unwrap();
        assert_eq!(qctl.until("stopped")["reason"], "released");
        assert_eq!(qctl.wait_for_exit().0, Some(128 + 9));
        until_dead(child);
        until_dead(deep);
        assert_eq!(world.registrations(), 0);
    });
}

/// Starts an owner, and returns it with the ids of its command and of a distant descendant.
fn start_process_tree(world: &World, options: &[&str]) -> (RunningProcess, i32, i32) {
    let mut qctl = world.start(1, options, &["sh", "-c", &process_tree_script(world)]);
    qctl.until("command-started");
    let [child, deep] = ["child", "deep"].map(|name| world.wait_for_number_in_file(name));
    (qctl, child, deep)
}

/// Returns the parent of `pid`. The parent of an owner's command is its keeper process.
fn parent(pid: i32) -> i32 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let parent = stat.rsplit_once(") ").unwrap().1.split(' ').nth(1).unwrap();
    parent.parse().unwrap()
}

/// Kills an owner with its keeper and its guard, and returns a process that survives.
fn leave_orphan(world: &World, options: &[&str]) -> i32 {
    let mut qctl = world.start(1, options, &["sh", "-c", &process_tree_script(world)]);
    qctl.until("command-started");
    let [child, deep] = ["child", "deep"].map(|it| world.wait_for_number_in_file(it));
    let keeper = parent(child);
    // Suspend qctl, so that it cannot kill the processes that the keeper leaves behind.
    remove_guard(qctl.pid(), || qctl.signal(Signal::SIGSTOP));
    kill(Pid::from_raw(keeper), Signal::SIGKILL).unwrap();
    until_dead(child);
    qctl.signal(Signal::SIGKILL);
    qctl.process.wait().unwrap();
    assert!(is_alive(deep));
    deep
}

/// Returns the record of the command's cgroup, if this host allows one.
fn command_record(world: &World) -> Option<std::path::PathBuf> {
    let mut entries = std::fs::read_dir(world.file("run")).unwrap().flatten();
    let record = entries.find(|it| it.file_name().to_string_lossy().starts_with("command+"));
    record.map(|entry| entry.path())
}

#[test]
fn killing_what_matches_qctl_spares_the_keeper_which_ends_the_command() {
    for options in [&[][..], &["--freeze-for=1m"]] {
        retry_if_late(|| {
            let world = World::new();
            let script = process_tree_script(&world);
            let mut qctl = world.start(1, options, &["sh", "-c", &script, "/etc/qctl/db.conf"]);
            qctl.until("command-started");
            let keeper = parent(world.wait_for_number_in_file("child"));
            let deep = world.wait_for_number_in_file("deep");
            let shown = |name| std::fs::read_to_string(format!("/proc/{keeper}/{name}")).unwrap();
            let names = shown("cmdline") + &shown("comm");
            qctl.signal(Signal::SIGKILL);
            until_dead(deep);
            assert!(!names.contains("qctl"), "{names:?}");
        });
    }
}

#[test]
fn killing_qctl_by_its_file_spares_the_guard_which_ends_the_command() {
    for options in [&[][..], &["--freeze-for=1m"]] {
        retry_if_late(|| {
            let world = World::new();
            let mut qctl = world.start(1, options, &["sh", "-c", &process_tree_script(&world)]);
            qctl.until("command-started");
            let deep = world.wait_for_number_in_file("deep");
            let guard = guard_of(qctl.pid());
            let line = std::fs::read_to_string(format!("/proc/{guard}/cmdline")).unwrap();
            if command_record(&world).is_none() {
                until_guard_has_listed(qctl.pid());
            }
            signal_all(&stop_all_that_match_qctl(qctl.pid()), Signal::SIGKILL);
            until_dead(deep);
            until_dead(guard.as_raw());
            assert!(!line.contains("qctl"), "{line:?}");
        });
    }
}

#[test]
fn command_gets_term_and_then_kill_while_all_qctl_processes_are_stopped() {
    retry_if_late(|| {
        let world = World::new();
        let (pid, got) = (world.file("pid"), world.file("got"));
        let line = format!(
            "trap 'echo 15 > {}' TERM; echo $$ > {}; while :; do sleep 1000 & wait; done",
            got.display(),
            pid.display()
        );
        let mut qctl = world.start(1, &[], &["sh", "-c", &line]);
        qctl.until("command-started");
        let command = world.wait_for_number_in_file("pid");
        guard_of(qctl.pid());
        qctl.signal(Signal::SIGSTOP);
        let stopped = stop_all_that_match_qctl(qctl.pid());
        until_dead(command);
        signal_all(&stopped, Signal::SIGCONT);
        qctl.assert_exits_as_lost();
        assert_eq!(world.wait_for_number_in_file("got"), 15);
    });
}

#[test]
fn command_runs_on_a_host_that_cannot_run_a_guard() {
    if nix::unistd::geteuid().is_root() {
        return test_support::skip("root can read any program");
    }
    retry_if_late(|| {
        let world = World::new();
        // The dynamic loader must read the program.
        let unreadable = world.file("qctl");
        let mut install = Command::new("install");
        install.args(["--mode=111", env!("CARGO_BIN_EXE_qctl")]);
        assert!(install.arg(&unreadable).status().unwrap().success());
        let mut command = Command::new(unreadable);
        command.args(world.qctl(1, &[]).get_args());
        command.args(["--", "sleep", "1000"]).stdin(Stdio::null());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut qctl = RunningProcess::spawn(command);
        qctl.until("command-started");
        let is_report =
            |event: &serde_json::Value| event.to_string().contains("cannot run the guard");
        while !qctl.seen.iter().any(is_report) {
            qctl.until("remark");
        }
    });
}

#[test]
fn next_start_ends_what_its_predecessor_has_left() {
    for options in [&[][..], &["--freeze-for=1m"]] {
        retry_if_late(|| {
            let world = World::new();
            let deep = leave_orphan(&world, options);
            if command_record(&world).is_none() {
                kill(Pid::from_raw(deep), Signal::SIGKILL).unwrap();
                return test_support::skip("it needs cgroup2");
            }
            let (code, printed) = world.start(1, options, &["true"]).wait_for_exit();
            until_dead(deep);
            assert_eq!(code, Some(0), "{printed}");
            assert_eq!(command_record(&world), None);
        });
    }
}

#[test]
fn second_start_leaves_the_command_of_a_running_owner_alone() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &[], &["sh", "-c", &process_tree_script(&world)]);
        owner.until("command-started");
        assert_eq!(world.start(1, &[], &["true"]).wait_for_exit().0, Some(24));
        owner.signal(Signal::SIGTERM);
        assert_eq!(owner.wait_for_exit().0, Some(128 + 15));
    });
}

#[test]
fn unrecorded_orphan_keeps_the_nexus_locked() {
    retry_if_late(|| {
        let world = World::new();
        let deep = leave_orphan(&world, &[]);
        let record = command_record(&world).map(|path| (std::fs::read(&path).unwrap(), path));
        if let Some((_, path)) = &record {
            std::fs::remove_file(path).unwrap();
        }
        let (code, printed) = world.start(1, &[], &[]).wait_for_exit();
        test_support::assert_safe!(code == Some(24), "the nexus was not locked: {printed}");
        assert!(printed.contains("fuser"), "{printed}");
        kill(Pid::from_raw(deep), Signal::SIGKILL).unwrap();
        until_dead(deep);
        // The next start removes the empty cgroup.
        if let Some((bytes, path)) = record {
            std::fs::write(path, bytes).unwrap();
        }
        let mut next = world.start(1, &["--wait"], &[]);
        next.until("owner");
    });
}

#[test]
fn suspended_keeper_and_command_are_killed_on_disk_loss() {
    retry_if_late(|| {
        let world = World::new();
        let mut first = world.start(1, &[], &["sh", "-c", &process_tree_script(&world)]);
        first.until("command-started");
        let [child, deep] = ["child", "deep"].map(|it| world.wait_for_number_in_file(it));
        kill(Pid::from_raw(parent(child)), Signal::SIGSTOP).unwrap();
        let mut second = world.start(2, &["--wait"], &[]);
        second.until("waiting");
        first.signal(Signal::SIGSTOP);
        second.until("owner");
        first.signal(Signal::SIGCONT);
        first.until("command-ended");
        until_dead(child);
        until_dead(deep);
        first.assert_exits_as_lost();
    });
}

#[test]
fn suspended_keeper_does_not_survive_a_normal_stop() {
    retry_if_late(|| {
        let world = World::new();
        let (mut qctl, child, deep) = start_process_tree(&world, &["--grace=100ms"]);
        kill(Pid::from_raw(parent(child)), Signal::SIGSTOP).unwrap();
        qctl.signal(Signal::SIGTERM);
        assert_eq!(qctl.until("stopped")["reason"], "released");
        assert_eq!(qctl.wait_for_exit().0, Some(128 + 9));
        until_dead(child);
        until_dead(deep);
        assert_eq!(world.registrations(), 0);
    });
}

#[test]
fn command_on_a_terminal_reads_input_and_is_not_suspended() {
    let world = World::new();
    let qctl = format!(
        "{} arbitrate --node=1 --takeover=8s --host-files={} '{}' -- sh -c 'read word; kill -TSTP $$; echo got $word'",
        env!("CARGO_BIN_EXE_qctl"),
        world.directory().display(),
        world.disk(1)
    );
    // util-linux's `script` runs the command on a new terminal.
    let mut script = Command::new("script")
        .args(["--quiet", "--return", "--command", &qctl, "/dev/null"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut typed = script.stdin.take().unwrap();
    typed.write_all(b"hello\n").unwrap();
    let mut printed = String::new();
    let mut stdout = script.stdout.take().unwrap();
    stdout.read_to_string(&mut printed).unwrap();
    assert!(printed.contains("got hello"), "{printed}");
    assert_eq!(script.wait().unwrap().code(), Some(0), "{printed}");
    assert_eq!(world.registrations(), 0);
}

/// Runs a keeper process and talks to it over a socket, as qctl does. Returns the keeper's reports.
fn run_keeper(until_ns: u64, orders: &str, line: &str) -> String {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
    (&ours).write_all(orders.as_bytes()).unwrap();
    // Pass the socket as standard input, a descriptor that every process has.
    let mut process = Command::new(env!("CARGO_BIN_EXE_qctl"))
        .args(["keep-command", "--channel=0"])
        .arg(format!("--until-ns={until_ns}"))
        .args(["--loss-grace-ns=150000000", "--", "sh", "-c", line])
        .stdin(Stdio::from(std::os::fd::OwnedFd::from(theirs)))
        .spawn()
        .unwrap();
    let mut printed = String::new();
    (&ours).read_to_string(&mut printed).unwrap();
    process.wait().unwrap();
    printed
}

#[test]
fn keeper_needs_a_valid_proof_and_reads_queued_renewals_first() {
    let world = World::new();
    let ran = world.file("ran");
    let line = format!("echo > {}", ran.display());
    assert_eq!(
        run_keeper(1, "", &line),
        format!("not-started {}\n", libc::ECANCELED)
    );
    assert!(!ran.exists());
    assert!(run_keeper(DISTANT_DEADLINE_NS, "fence\n", &line).starts_with("not-started"));
    assert!(!ran.exists());
    let printed = run_keeper(1, &format!("until {DISTANT_DEADLINE_NS}\n"), &line);
    assert!(
        printed.starts_with("started ") && printed.ends_with("ended 0\n"),
        "{printed}"
    );
    assert!(!printed.contains("terminating"), "{printed}");
    assert!(ran.exists());
}

#[test]
fn suspended_owner_loses_its_command_before_takeover_and_exits_106() {
    retry_if_late(|| {
        let world = World::new();
        let mut first = world.start(1, &[], &["sh", "-c", &process_tree_script(&world)]);
        first.until("command-started");
        let [child, deep] = ["child", "deep"].map(|it| world.wait_for_number_in_file(it));
        let mut second = world.start(2, &["--wait"], &[]);
        second.until("waiting");
        remove_guard(first.pid(), || first.signal(Signal::SIGSTOP));
        // qctl cannot act now, but its command is still terminated.
        until_dead(child);
        until_dead(deep);
        let new = second.until("owner")["key"].clone();
        first.signal(Signal::SIGCONT);
        first.assert_exits_as_lost();
        second.until("defended");
        assert!(new.is_string());
    });
}

#[test]
#[ignore = "slow"]
fn a_command_that_hands_its_work_to_a_daemon_is_refused() {
    retry_if_late(|| {
        let world = World::new();
        let (docker, wrapper) = (world.file("docker"), world.file("wrapper"));
        test_support::write_script(&docker, "#!/bin/sh\nexit 7\n");
        test_support::write_script(&wrapper, "#!/bin/sh\nexit 7\nsystemctl start db\n");
        let podman = world.file("podman");
        test_support::write_script(&podman, "#!/bin/sh\nexit 7\n");
        let podman = podman.to_str().unwrap();
        for option in ["--cgroups=disabled", "--cgroups split"] {
            let command = Vec::from_iter([podman, "run"].into_iter().chain(option.split(' ')));
            assert_eq!(world.start(1, &[], &command).wait_for_exit().0, Some(7));
        }
        let (docker, wrapper) = (docker.to_str().unwrap(), wrapper.to_str().unwrap());
        for (command, daemon) in [
            (&[docker, "run", "db"][..], "dockerd"),
            (&[docker, "compose", "exec", "db", "server"], "dockerd"),
            (&[podman, "run", "--rm", "db"], "its own cgroup"),
            (&[podman, "exec", "db", "server"], "its own cgroup"),
            (&[wrapper], "systemd"),
        ] {
            let (code, printed) = world.start(1, &["--again"], command).wait_for_exit();
            assert!(code == Some(107) && printed.contains(daemon), "{printed}");
            let mut accepted = world.start(1, &["--accept-unfenced-command"], command);
            assert_eq!(accepted.wait_for_exit().0, Some(7));
        }
    });
}

#[test]
fn a_command_that_cannot_be_started_gives_the_disk_back() {
    retry_if_late(|| {
        let world = World::new();
        // The script passes the early check and fails only when executed.
        let script = world.file("script");
        test_support::write_script(&script, "#!/no/such/interpreter\n");
        let mut qctl = world.start(1, &[], &[script.to_str().unwrap()]);
        assert_eq!(qctl.until("stopped")["reason"], "released");
        let (code, printed) = qctl.wait_for_exit();
        assert_eq!(code, Some(127));
        assert!(printed.contains("could not be started"), "{printed}");
        assert_eq!(world.registrations(), 0);
    });
}
