//! Starting, freezing, thawing and stopping.

use super::world::{Service, World, both_ways, far, soon, until_dead};
use quorum::monitor::{ClientError, Refusal, State};
use std::time::Duration;

#[test]
fn at_its_deadline_a_group_stands_still_and_goes_on_as_the_same_process_when_it_is_thawed() {
    for options in both_ways() {
        let world = World::new(options);
        let service = world.service();
        service.starts_shortly(|until| world.looping("web", until));
        service.until("web", |state| state == State::Frozen);
        let written = world.written("web");
        let before = service.status("web").unwrap();
        assert!(!before.processes.is_empty());
        // A late deadline extension does not thaw the group.
        service.client.prolong_all(far()).unwrap();
        assert_eq!(service.status("web").unwrap().state, State::Frozen);
        assert_eq!(world.written("web"), written);
        service.client.thaw("web", far()).unwrap();
        service.until("web", |state| state == State::Running);
        world.runs_on("web");
        let after = service.status("web").unwrap();
        assert_eq!(after.processes[0], before.processes[0]);
        service.client.stop("web", Duration::from_secs(60)).unwrap();
        let ended = service.until("web", |state| !state.is_there());
        assert_eq!(ended, State::Ended { status: 3 });
    }
}

#[test]
fn whatever_a_group_has_started_stands_still_and_dies_with_it() {
    // One process detaches from its session, process group and parent, and another forks endlessly.
    let script = "setsid sh -c 'setsid sh -c \"echo \\$\\$ > $OUT.deep; exec sleep 1000\" & exit' & \
                  while :; do sh -c 'echo >> $OUT'; done";
    for options in both_ways() {
        let world = World::new(options);
        let service = world.service();
        service.starts(&world.group("web", script, far()));
        let deep = world.number_in("web.deep");
        world.runs_on("web");
        service.client.freeze("web").unwrap();
        service.until("web", |state| state == State::Frozen);
        let written = world.written("web");
        let processes = service.status("web").unwrap().processes;
        assert!(processes.contains(&deep), "{processes:?}");
        assert_eq!(world.written("web"), written);
        // A frozen group must be stopped without thawing, or the shell would write again.
        service.client.stop("web", Duration::from_secs(60)).unwrap();
        let ended = service.until("web", |state| !state.is_there());
        assert_eq!(ended, State::Ended { status: 128 + 9 });
        assert_eq!(world.written("web"), written);
        until_dead(deep);
    }
}

#[test]
fn a_group_that_does_not_stop_in_its_time_is_killed_and_its_name_is_free_again() {
    for options in both_ways() {
        let world = World::new(options);
        let service = world.service();
        let stubborn = world.group(
            "db",
            "trap '' TERM; while :; do echo >> $OUT; sleep 0.01; done",
            far(),
        );
        service.starts(&stubborn);
        world.runs_on("db");
        service
            .client
            .stop("db", Duration::from_millis(50))
            .unwrap();
        service.until("db", |state| state == State::Killing);
        let ended = service.until("db", |state| !state.is_there());
        assert_eq!(ended, State::Ended { status: 128 + 9 });
        service.starts(&stubborn);
    }
}

#[test]
fn what_cannot_be_done_is_refused_with_its_reason() {
    let world = World::new(&[]);
    let service = world.service();
    let refusal = |result: Result<(), ClientError>| match result {
        Err(ClientError::Refused(why)) => why,
        other => panic!("{other:?}"),
    };
    let web = world.looping("web", far());
    service.starts(&web);
    let assignment = Some(web.assignment.clone());
    assert_eq!(
        refusal(service.client.start(&web)),
        Refusal::IsThere { assignment }
    );
    assert_eq!(refusal(service.client.freeze("db")), Refusal::NotThere);
    let late = world.looping("db", soon(0));
    assert_eq!(refusal(service.client.start(&late)), Refusal::Late);
    let mut absent = world.looping("db", far());
    absent.argv = vec!["/no/such/program".into()];
    service.client.start(&absent).unwrap();
    let state = service.until("db", |state| !state.is_there());
    assert_eq!(
        state,
        State::NotStarted {
            errno: libc::ENOENT
        }
    );
}

#[test]
fn a_service_that_was_restarted_finds_its_groups_under_their_assignments() {
    let world = World::new(&[]);
    let first = world.service();
    first.starts(&world.looping("web", far()));
    first
        .client
        .start(&world.group("job", "exit 5", far()))
        .unwrap();
    first.until("job", |state| !state.is_there());
    drop(first);
    let second = world.service();
    let web = second.status("web").unwrap();
    assert_eq!(
        (web.state, web.assignment.as_deref()),
        (State::Running, Some("7.1"))
    );
    assert_eq!(
        second.status("job").unwrap().state,
        State::Ended { status: 5 }
    );
    world.runs_on("web");
}

#[test]
fn a_service_launches_the_monitor_that_is_missing_and_finds_it_again() {
    let world = World::new(&[]);
    let socket = world.socket().with_file_name("launched");
    let first = Service::launch(&socket);
    first.starts(&world.looping("web", far()));
    drop(first);
    let second = Service::launch(&socket);
    let processes = second.status("web").unwrap().processes;
    second.client.kill("web").unwrap();
    second.until("web", |state| !state.is_there());
    processes.into_iter().for_each(until_dead);
    second.client.end().unwrap();
}

#[test]
fn a_monitor_keeps_many_groups_where_processes_may_have_few_files_open() {
    let world = World::with_few_files(64);
    let service = world.service();
    for number in 0..30 {
        let name = format!("web-{number}");
        service.starts(&world.group(&name, "ulimit -Sn > $OUT; exec sleep 1000", far()));
    }
    // Commands get the limit that the monitor was started with.
    assert_eq!(world.number_in("web-29"), 64);
}
