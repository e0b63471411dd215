//! The guard acts when a monitor and its keepers are stopped or killed together.

use super::shutdown::run_on_host;
use super::sick_host::is_frozen;
use super::world::{
    Service, World, deadline_in_ms, distant_deadline, freezer_options, parent, state, until,
    until_dead,
};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum::monitor::State;
use quorum_arbiter::keeper::{children, descendants};
use quorum_core::Instant;
use std::fs::{self, read_to_string};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

/// Waits until `program` has a guard that is ready, and returns it.
pub(crate) fn guard_of(program: Pid) -> Pid {
    until("a guard", || {
        children(program).into_iter().find(|pid| {
            let stat = read_to_string(format!("/proc/{pid}/stat"));
            stat.is_ok_and(|stat| stat.contains("(cmd-guard) S"))
        })
    })
}

/// Kills the guard of a stopped program, which cannot replace it.
pub(crate) fn remove_guard(program: Pid, stop_program: impl FnOnce()) {
    let guard = guard_of(program);
    stop_program();
    kill(guard, Signal::SIGKILL).unwrap();
    until_dead(guard.as_raw());
}

/// Stops `program` and those of its descendants whose name or executable is `qctl`. Returns them.
pub(crate) fn stop_all_that_match_qctl(program: Pid) -> Vec<Pid> {
    guard_of(program);
    let file = |path: &str| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let matches = |pid: &Pid| {
        let name = read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        name.contains("qctl")
            || file(&format!("/proc/{pid}/exe")) == file(env!("CARGO_BIN_EXE_qctl"))
    };
    let all = [program].into_iter().chain(descendants(program));
    let matching: Vec<Pid> = all.filter(matches).collect();
    assert!(matching.len() >= 2, "{matching:?}");
    signal_all(&matching, Signal::SIGSTOP);
    for pid in &matching {
        test_support::wait_until_stopped(pid.as_raw());
    }
    matching
}

/// Sends a signal to each process, and to the program last.
pub(crate) fn signal_all(processes: &[Pid], signal: Signal) {
    for pid in processes.iter().rev() {
        kill(*pid, signal).unwrap();
    }
}

/// Gives the guard time to list the processes of a command without a cgroup, which it does once a
/// second. It has done so when it has read more twice.
pub(crate) fn until_guard_has_listed(program: Pid) {
    let guard = guard_of(program);
    let reads = || read_to_string(format!("/proc/{guard}/io")).unwrap();
    std::thread::sleep(Duration::from_secs(1));
    for _ in 0..2 {
        let before = reads();
        until("a pass of the guard", || {
            (reads() != before && state(guard.as_raw()) == Some('S')).then_some(())
        });
    }
}

/// Starts a group whose work is done by a detached grandchild, and returns that process.
fn start_daemon(world: &World, service: &Service, until: Instant) -> i32 {
    guard_of(world.monitor_pid());
    let script = "(setsid sh -c 'echo $$ > $OUT; exec sleep 1000' &); exec sleep 1000";
    service.start_group(&world.start_request("web", script, until));
    world.wait_for_number_in_file("web")
}

#[test]
fn group_is_frozen_while_all_qctl_processes_are_stopped_and_thaws_as_usual() {
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        let daemon = start_daemon(&world, &service, deadline_in_ms(3000));
        let stopped = stop_all_that_match_qctl(world.monitor_pid());
        until("the group to freeze", || is_frozen(daemon).then_some(()));
        // Neither the monitor nor the keeper ever sees a deadline that has passed.
        service.client.prolong_all(distant_deadline()).unwrap();
        signal_all(&stopped, Signal::SIGCONT);
        service.until("web", |state| state == State::Frozen);
        service.client.thaw("web", distant_deadline()).unwrap();
        service.until("web", |state| state == State::Running);
        assert!(!is_frozen(daemon));
        assert!(service.status("web").unwrap().processes.contains(&daemon));
    }
}

#[test]
fn group_dies_when_all_qctl_processes_are_killed() {
    for options in freezer_options() {
        let world = World::new(options);
        let daemon = start_daemon(&world, &world.service(), distant_deadline());
        let guard = guard_of(world.monitor_pid());
        if !options.is_empty() {
            until_guard_has_listed(world.monitor_pid());
        }
        let stopped = stop_all_that_match_qctl(world.monitor_pid());
        signal_all(&stopped, Signal::SIGKILL);
        until_dead(daemon);
        until_dead(guard.as_raw());
    }
}

#[test]
fn address_and_unit_are_silenced_when_all_qctl_processes_are_stopped_or_killed() {
    let Some((folder, stderr)) = run_on_host("loses-qctl.sh") else {
        return;
    };
    let seen = read_to_string(folder.file("shared/seen")).unwrap_or_default();
    let steps = "stopped: silent\ncontinued: the same process serves\n\
                 killed: silent\nstarted: another process serves\n";
    assert_eq!(seen, steps, "{stderr}");
}

#[test]
fn dead_guard_is_replaced_and_ends_nothing() {
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        let daemon = start_daemon(&world, &service, distant_deadline());
        let first = guard_of(world.monitor_pid());
        kill(first, Signal::SIGKILL).unwrap();
        until_dead(first.as_raw());
        assert_ne!(guard_of(world.monitor_pid()), first);
        assert_eq!(service.status("web").unwrap().state, State::Running);
        assert!(state(daemon).is_some_and(|state| state != 'Z') && !is_frozen(daemon));

        // The new guard knows the group.
        if !options.is_empty() {
            until_guard_has_listed(world.monitor_pid());
        }
        let stopped = stop_all_that_match_qctl(world.monitor_pid());
        signal_all(&stopped, Signal::SIGKILL);
        until_dead(daemon);
    }
}

#[test]
fn group_of_a_stopped_monitor_is_frozen_and_not_killed_if_its_keeper_is_dead() {
    for options in freezer_options() {
        let world = World::new(options);
        let daemon = start_daemon(&world, &world.service(), deadline_in_ms(3000));
        if !options.is_empty() {
            until_guard_has_listed(world.monitor_pid());
        }
        world.signal(Signal::SIGSTOP);
        kill(parent(daemon), Signal::SIGKILL).unwrap();
        until("the group to freeze", || is_frozen(daemon).then_some(()));
        world.signal(Signal::SIGKILL);
        until_dead(daemon);
    }
}

#[test]
fn late_guard_spares_the_group_of_the_next_monitor() {
    let mut world = World::new(&[]);
    let old = start_daemon(&world, &world.service(), distant_deadline());
    let guard = guard_of(world.monitor_pid());
    // The kernel would resume a stopped process whose parent dies, so the guard only falls behind
    // in a cgroup.
    let Some(pen) = quorum::keeper::Cgroup::root()
        .unwrap()
        .and_then(|root| root.child(&format!("qctl-test-{guard}")).ok())
    else {
        return test_support::skip("it needs root and cgroup2");
    };
    pen.add_process(guard).unwrap();
    pen.freeze().unwrap();
    world.signal(Signal::SIGKILL);
    until_dead(old);
    world.replace_dead_monitor(&[]);
    let service = world.service();
    let web = world.looping_start_request("web", distant_deadline());
    until("the old group to be gone", || {
        service.client.start(&web).ok()
    });
    world.until_running("web");
    pen.thaw().unwrap();
    until("the guard to exit", || pen.remove().ok());
    world.until_running("web");
}
