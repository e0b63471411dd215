//! The guard acts when a monitor and its keepers are stopped or killed together.

use super::shutdown::run_on_host;
use super::sick_host::is_frozen;
use super::world::{Service, World, deadline_in_ms, distant_deadline, freezer_options, parent};
use crate::processes::{
    guard_of, signal_all, state, stop_all_that_match_qctl, until, until_dead,
    until_guard_has_listed,
};
use nix::sys::signal::{Signal, kill};
use quorum_core::Instant;
use quorum_resources::monitor::State;
use std::fs::read_to_string;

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
#[ignore = "slow"]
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
    let Some(pen) = quorum_arbiter::keeper::Cgroup::root()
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
