//! Tests crashes and hangs of a group's monitor, its keeper process, or one after the other.

use super::world::{World, cgroup_of, distant_deadline, freezer_options, parent};
use crate::processes::{remove_guard, state, until, until_dead};
use nix::sys::signal::{Signal, kill};
use quorum_arbiter::keeper::Cgroup;
use quorum_resources::monitor::{MonitorUpdate, State};
use std::sync::Arc;

#[test]
fn groups_die_with_their_monitor_and_restart_under_the_next() {
    for options in freezer_options() {
        let mut world = World::new(options);
        let service = world.service();
        let web = world.start_request("web", "echo $$ > $OUT; exec sleep 1000", distant_deadline());
        service.start_group(&web);
        let pid = world.wait_for_number_in_file("web");
        world.signal(Signal::SIGKILL);
        until_dead(pid);
        while service.next() != MonitorUpdate::Gone {}
        world.replace_dead_monitor(options);
        let service = world.service();
        until("the last of it to be gone", || {
            service.client.start(&web).ok()
        });
        service.until("web", |state| state == State::Running);
    }
}

/// A system shutdown sends SIGTERM, and is delayed by any process that ignores it.
#[test]
fn monitor_stops_its_groups_and_exits_on_sigterm() {
    for options in freezer_options() {
        let mut world = World::new(options);
        let service = world.service();
        let script =
            "trap 'echo 15 > $OUT.got; exit' TERM; while :; do echo >> $OUT; sleep 0.01; done";
        service.start_group(&world.start_request("web", script, distant_deadline()));
        world.until_running("web");
        world.signal(Signal::SIGTERM);
        assert_eq!(world.wait_for_number_in_file("web.got"), 15);
        let ended = until("the monitor to end", || world.monitor.try_wait().unwrap());
        assert!(ended.success(), "{ended}");
    }
}

#[test]
fn killing_a_keeper_kills_only_its_group() {
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        service.start_group(&world.looping_start_request("db", distant_deadline()));
        let script = "setsid sh -c 'echo $$ > $OUT.deep; exec sleep 1000' & echo $$ > $OUT; wait";
        service.start_group(&world.start_request("web", script, distant_deadline()));
        let (web, deep) = (
            world.wait_for_number_in_file("web"),
            world.wait_for_number_in_file("web.deep"),
        );
        kill(parent(web), Signal::SIGKILL).unwrap();
        service.until("web", |state| !state.is_there());
        until_dead(web);
        until_dead(deep);
        world.until_running("db");
        assert_eq!(service.status("db").unwrap().state, State::Running);
    }
}

/// The service's backstop can freeze the cgroup between the keeper's fork and the command's exec.
#[test]
fn a_command_that_is_frozen_before_its_exec_can_be_killed() {
    if !freezer_options()[0].is_empty() {
        return;
    }
    let world = World::new(&[]);
    let service = world.service();
    service.start_group(&world.looping_start_request("db", distant_deadline()));
    let sibling = cgroup_of(service.shell("db")).unwrap();
    let cgroup = Arc::new(Cgroup::at(sibling.directory().with_file_name("web")));
    let while_in_use = Arc::downgrade(&cgroup);
    std::thread::spawn(move || {
        while let Some(cgroup) = while_in_use.upgrade() {
            let _not_there_yet = cgroup.freeze();
        }
    });
    // The keeper thaws the cgroup just before its fork, so a single start can escape.
    for _ in 0..5 {
        let web = world.looping_start_request("web", distant_deadline());
        service.client.start(&web).unwrap();
        until("the command to be frozen", || {
            (!cgroup.processes().is_empty() && cgroup.is_frozen()).then_some(())
        });
        service.client.kill("web").unwrap();
        service.until("web", |state| !state.is_there());
    }
}

#[test]
fn a_monitor_that_hangs_does_not_keep_a_group_running_past_its_deadline() {
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        service.start_with_short_deadline(|until| world.looping_start_request("web", until));
        let shell = service.shell("web");
        remove_guard(world.monitor_pid(), || world.signal(Signal::SIGSTOP));
        until_frozen(&world, shell);
        world.signal(Signal::SIGCONT);
        service.until("web", |state| state == State::Frozen);
    }
}

#[test]
fn a_keeper_that_hangs_does_not_keep_its_group_running_past_its_deadline() {
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        service.start_with_short_deadline(|until| world.looping_start_request("web", until));
        let shell = service.shell("web");
        kill(parent(shell), Signal::SIGSTOP).unwrap();
        service.until("web", |state| state == State::Frozen);
        // The keeper process does not respond, so the monitor kills it together with the group.
        service.client.kill("web").unwrap();
        service.until("web", |state| !state.is_there());
        until_dead(shell);
    }
}

/// Waits until the group stops writing.
fn until_frozen(world: &World, shell: i32) {
    let mut written = world.bytes_written("web");
    let mut idle_polls = 0;
    until("the group to stand still", || {
        let now = world.bytes_written("web");
        idle_polls = if now == written { idle_polls + 1 } else { 0 };
        written = now;
        // A running group writes every millisecond, and the test polls its output every 5 ms.
        (idle_polls > 20 && state(shell) != Some('R')).then_some(())
    });
}

#[test]
fn package_removal_stops_the_groups_of_every_monitor() {
    let mut world = World::new(&[]);
    let (mut other, service) = world.second_monitor();
    world
        .service()
        .start_group(&world.looping_start_request("web", distant_deadline()));
    service.start_group(&world.looping_start_request("db", distant_deadline()));
    world.until_running("web");
    world.until_running("db");
    world.stop_all_monitors();
    assert!(world.monitor.wait().unwrap().success());
    assert!(other.wait().unwrap().success());
    let written = ["web", "db"].map(|group| world.bytes_written(group));
    std::thread::sleep(std::time::Duration::from_millis(50));
    assert_eq!(
        ["web", "db"].map(|group| world.bytes_written(group)),
        written
    );
}
