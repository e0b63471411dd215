//! Starting, freezing, thawing and stopping.

use super::world::{Service, World, deadline_in_ms, distant_deadline, freezer_options};
use crate::processes::until_dead;
use quorum_resources::monitor::{ClientError, Refusal, State};
use std::time::Duration;

#[test]
fn group_freezes_at_its_deadline_and_resumes_when_thawed() {
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        service.start_with_short_deadline(|until| world.looping_start_request("web", until));
        service.until("web", |state| state == State::Frozen);
        let written = world.bytes_written("web");
        let before = service.status("web").unwrap();
        assert!(!before.processes.is_empty());
        // A late deadline extension does not thaw the group.
        service.client.prolong_all(distant_deadline()).unwrap();
        assert_eq!(service.status("web").unwrap().state, State::Frozen);
        assert_eq!(world.bytes_written("web"), written);
        service.client.thaw("web", distant_deadline()).unwrap();
        service.until("web", |state| state == State::Running);
        world.until_running("web");
        let after = service.status("web").unwrap();
        // The shell is not the first one if the PIDs have wrapped around.
        let has_survived = |pid| before.processes.contains(pid);
        assert!(after.processes.iter().any(has_survived), "{after:?}");
        service.client.stop("web", Duration::from_secs(60)).unwrap();
        let ended = service.until("web", |state| !state.is_there());
        assert_eq!(ended, State::Ended { status: 3 });
    }
}

#[test]
fn descendants_freeze_and_die_with_their_group() {
    // One process detaches from its session, process group and parent, and another forks endlessly.
    let script = "setsid sh -c 'setsid sh -c \"echo \\$\\$ > $OUT.deep; exec sleep 1000\" & exit' & \
                  while :; do sh -c 'echo >> $OUT'; done";
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        service.start_group(&world.start_request("web", script, distant_deadline()));
        let deep = world.wait_for_number_in_file("web.deep");
        world.until_running("web");
        service.client.freeze("web").unwrap();
        service.until("web", |state| state == State::Frozen);
        let written = world.bytes_written("web");
        let processes = service.status("web").unwrap().processes;
        assert!(processes.contains(&deep), "{processes:?}");
        assert_eq!(world.bytes_written("web"), written);
        // A frozen group must be stopped without thawing, or the shell would write again.
        service.client.stop("web", Duration::from_secs(60)).unwrap();
        let ended = service.until("web", |state| !state.is_there());
        assert_eq!(ended, State::Ended { status: 128 + 9 });
        assert_eq!(world.bytes_written("web"), written);
        until_dead(deep);
    }
}

#[test]
fn stop_timeout_kills_the_group_and_frees_its_name() {
    for options in freezer_options() {
        let world = World::new(options);
        let service = world.service();
        let stubborn = world.start_request(
            "db",
            "trap '' TERM; while :; do echo >> $OUT; sleep 0.01; done",
            distant_deadline(),
        );
        service.start_group(&stubborn);
        world.until_running("db");
        service
            .client
            .stop("db", Duration::from_millis(50))
            .unwrap();
        service.until("db", |state| state == State::Killing);
        let ended = service.until("db", |state| !state.is_there());
        assert_eq!(ended, State::Ended { status: 128 + 9 });
        service.start_group(&stubborn);
    }
}

#[test]
fn invalid_requests_are_refused_with_a_reason() {
    let world = World::new(&[]);
    let service = world.service();
    let refusal = |result: Result<(), ClientError>| match result {
        Err(ClientError::Refused(why)) => why,
        other => panic!("{other:?}"),
    };
    let web = world.looping_start_request("web", distant_deadline());
    service.start_group(&web);
    let assignment = Some(web.assignment.clone());
    assert_eq!(
        refusal(service.client.start(&web)),
        Refusal::IsThere { assignment }
    );
    assert_eq!(refusal(service.client.freeze("db")), Refusal::NotThere);
    let late = world.looping_start_request("db", deadline_in_ms(0));
    assert_eq!(refusal(service.client.start(&late)), Refusal::Late);
    let mut absent = world.looping_start_request("db", distant_deadline());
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
    first.start_group(&world.looping_start_request("web", distant_deadline()));
    first
        .client
        .start(&world.start_request("job", "exit 5", distant_deadline()))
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
    world.until_running("web");
}

#[test]
fn a_service_launches_the_monitor_that_is_missing_and_finds_it_again() {
    let world = World::new(&[]);
    let socket = world.socket().with_file_name("launched");
    let first = Service::launch(&socket);
    first.start_group(&world.looping_start_request("web", distant_deadline()));
    drop(first);
    let second = Service::launch(&socket);
    let processes = second.status("web").unwrap().processes;
    second.client.kill("web").unwrap();
    second.until("web", |state| !state.is_there());
    processes.into_iter().for_each(until_dead);
    second.client.end().unwrap();
}

#[test]
fn monitor_runs_many_groups_under_a_low_open_file_limit() {
    let world = World::with_open_file_limit(64);
    let service = world.service();
    for number in 0..30 {
        let name = format!("web-{number}");
        service.start_group(&world.start_request(
            &name,
            "ulimit -Sn > $OUT; exec sleep 1000",
            distant_deadline(),
        ));
    }
    // Commands get the open-file limit that the monitor was started with.
    assert_eq!(world.wait_for_number_in_file("web-29"), 64);
}
