//! `qctl roll` as an operator sees it. The simulator tests the coordinator's rules.

use crate::fixtures::alerting::start_mock_chat_server;
use crate::fixtures::health::wait_for_summary;
use crate::world::{World, until};
use std::fs;

fn wait_for_state(world: &World, state: &str) {
    until(state, || {
        (world.run_line("a", "roll status").document["state"] == state).then_some(())
    });
}

#[test]
fn a_failure_halts_the_roll_with_an_alert_and_a_retry_finishes_it() {
    let world = World::cluster(&["a", "b"]);
    let (url, posted) = start_mock_chat_server("127.0.0.1:0");
    let (url_file, repaired) = (world.file("chat.url"), world.file("repaired"));
    fs::write(&url_file, format!("{url}/s3cret")).unwrap();
    world
        .run_line(
            "a",
            &format!(
                "alert set chat events=roll-halted url_file={}",
                url_file.display()
            ),
        )
        .done();
    wait_for_summary(&world, "a", "healthy", &[]);
    let start = format!(
        "roll start --detach --nodes b --settle 0 -- test -e {}",
        repaired.display()
    );
    world.run_line("a", &start).done();

    wait_for_state(&world, "halted");
    assert_eq!(
        until("the alert", || posted.try_recv().ok())["kind"],
        "roll-halted"
    );
    let status = world.run_line("a", "status");
    assert_eq!(status.code, 36);
    assert_eq!(status.document["roll"]["nodes"][0]["failed"], true);
    assert!(
        world
            .run_line("a", "why b")
            .done()
            .to_string()
            .contains("in the roll (run)")
    );
    assert_eq!(world.run_line("a", "roll watch").code, 36);

    fs::write(&repaired, "").unwrap();
    world.run_line("a", "roll retry").done();
    wait_for_state(&world, "finished");
    assert_eq!(
        world.run_line("a", "roll watch").done()["summary"],
        "1 of 1 done"
    );
    wait_for_summary(&world, "a", "healthy", &[]);
}

#[test]
fn a_dry_run_shows_what_would_stop_and_starts_nothing() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let plan = world.run_line("a", "roll start --dry-run -- true").done();
    assert_eq!(plan["actions"][0]["action"], "stop", "{plan:#}");
    assert!(
        plan["remarks"]
            .to_string()
            .contains("--yes accepts that web would stop"),
        "{plan:#}"
    );
    world
        .run_line("a", "roll start -- true")
        .refused(107, "web would stop");
    assert_eq!(world.run_line("a", "roll status").done()["state"], "none");
}

#[test]
fn a_dry_run_shows_restarts_of_dependents_and_refuses_a_missing_program() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run_line("a", line);
    run("group create db --prefer b -- sleep 600").done();
    run("group create app --prefer a -- sleep 600").done();
    run("group set app restart_with=db").done();
    wait_for_summary(&world, "a", "healthy", &[]);
    let plan = run("roll start --dry-run --nodes b -- true").done();
    assert_eq!(
        plan["actions"][1]["text"], "app restarts on a, each time that db has started",
        "{plan:#}"
    );
    run("roll start --dry-run -- no-such-program").refused(107, "no node of the roll has");
    let refusal = run("roll start -- 'true && true'").document.to_string();
    assert!(refusal.contains("sh -c"), "{refusal}");
}
