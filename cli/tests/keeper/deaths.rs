//! Crashes and hangs of a group's monitor, its keeper, or both in turn.

use super::world::{World, both_ways, far, parent, state, until, until_dead};
use nix::sys::signal::{Signal, kill};
use quorum::monitor::{News, State};

#[test]
fn when_the_monitor_is_killed_nothing_that_it_kept_runs_on_and_the_next_one_starts_it_anew() {
    for options in both_ways() {
        let mut world = World::new(options);
        let service = world.service();
        let web = world.group("web", "echo $$ > $OUT; exec sleep 1000", far());
        service.starts(&web);
        let pid = world.number_in("web");
        world.signal(Signal::SIGKILL);
        until_dead(pid);
        while service.next() != News::Gone {}
        world.next_monitor(options);
        let service = world.service();
        until("the last of it to be gone", || {
            service.client.start(&web).ok()
        });
        service.until("web", |state| state == State::Running);
    }
}

/// A system shutdown sends SIGTERM, and is delayed by any process that ignores it.
#[test]
fn at_term_a_monitor_stops_its_groups_cleanly_and_ends() {
    for options in both_ways() {
        let mut world = World::new(options);
        let service = world.service();
        let script =
            "trap 'echo 15 > $OUT.got; exit' TERM; while :; do echo >> $OUT; sleep 0.01; done";
        service.starts(&world.group("web", script, far()));
        world.runs_on("web");
        world.signal(Signal::SIGTERM);
        assert_eq!(world.number_in("web.got"), 15);
        let ended = until("the monitor to end", || world.monitor.try_wait().unwrap());
        assert!(ended.success(), "{ended}");
    }
}

#[test]
fn a_keeper_that_is_killed_takes_its_own_group_along_and_no_other() {
    for options in both_ways() {
        let world = World::new(options);
        let service = world.service();
        service.starts(&world.looping("db", far()));
        let script = "setsid sh -c 'echo $$ > $OUT.deep; exec sleep 1000' & echo $$ > $OUT; wait";
        service.starts(&world.group("web", script, far()));
        let (web, deep) = (world.number_in("web"), world.number_in("web.deep"));
        kill(parent(web), Signal::SIGKILL).unwrap();
        service.until("web", |state| !state.is_there());
        until_dead(web);
        until_dead(deep);
        world.runs_on("db");
        assert_eq!(service.status("db").unwrap().state, State::Running);
    }
}

#[test]
fn a_monitor_that_hangs_does_not_keep_a_group_running_past_its_deadline() {
    for options in both_ways() {
        let world = World::new(options);
        let service = world.service();
        service.starts_shortly(|until| world.looping("web", until));
        let processes = service.status("web").unwrap().processes;
        world.signal(Signal::SIGSTOP);
        stands_still(&world, processes[0]);
        world.signal(Signal::SIGCONT);
        service.until("web", |state| state == State::Frozen);
    }
}

#[test]
fn a_keeper_that_hangs_does_not_keep_its_group_running_past_its_deadline() {
    for options in both_ways() {
        let world = World::new(options);
        let service = world.service();
        service.starts_shortly(|until| world.looping("web", until));
        let processes = service.status("web").unwrap().processes;
        kill(parent(processes[0]), Signal::SIGSTOP).unwrap();
        service.until("web", |state| state == State::Frozen);
        // The keeper does not respond, so it is killed together with its group.
        service.client.kill("web").unwrap();
        service.until("web", |state| !state.is_there());
        until_dead(processes[0]);
    }
}

/// Waits until the group stops writing.
fn stands_still(world: &World, shell: i32) {
    let mut written = world.written("web");
    let mut looks = 0;
    until("the group to stand still", || {
        let now = world.written("web");
        looks = if now == written { looks + 1 } else { 0 };
        written = now;
        // A running group writes every millisecond, and is polled every 5 ms.
        (looks > 20 && state(shell) != Some('R')).then_some(())
    });
}

#[test]
fn a_host_that_loses_its_program_ends_what_each_monitor_keeps() {
    let mut world = World::new(&[]);
    let (mut other, service) = world.beside();
    world.service().starts(&world.looping("web", far()));
    service.starts(&world.looping("db", far()));
    world.runs_on("web");
    world.runs_on("db");
    world.end_everything();
    assert!(world.monitor.wait().unwrap().success());
    assert!(other.wait().unwrap().success());
    let written = ["web", "db"].map(|group| world.written(group));
    std::thread::sleep(std::time::Duration::from_millis(50));
    assert_eq!(["web", "db"].map(|group| world.written(group)), written);
}
