//! Health checks against servers and programs that the tests provide.

use crate::fixtures::health_checks::{ERROR, OK, Server, create, set, wait_for};
use crate::world::{World, until};
use std::os::unix::process::CommandExt;

const NOBODY: u32 = 65534;

#[test]
fn http_check_delays_the_start_and_restarts_a_resource_that_returns_500() {
    let (world, server) = (World::cluster(&["a"]), Server::start(ERROR));
    create(&world, &format!("--wait=0 --check {}", server.url));
    wait_for(&world, "waiting for its health check: HTTP status 500");
    assert!(
        !world
            .text("a", "events")
            .contains("web.service on a is online")
    );
    server.respond(OK);
    world.wait_for_event("a", "web.service on a is online");
    set(&world, "check_interval_s=1 check_failures=1000");
    assert_eq!(world.run_line("a", "why web").done().get("output"), None);

    server.respond(ERROR);
    assert_eq!(
        wait_for(&world, "is failing: HTTP status 500")["healthy"],
        false
    );
    assert!(world.text("a", "why web").contains("| stack trace"));
    if nix::unistd::geteuid().is_root() {
        let why = world.text_command("a", "why web").uid(NOBODY).output();
        let why = String::from_utf8(why.unwrap().stdout).unwrap();
        assert!(
            why.contains("HTTP status 500") && !why.contains("stack trace"),
            "{why}"
        );
    } else {
        test_support::skip("the part about another user needs root");
    }
    assert_eq!(world.instances("web").len(), 1);

    set(&world, "check_failures=2 --wait=0");
    world.wait_for_event(
        "a",
        "its health check failed 2 times in a row: HTTP status 500",
    );
    server.respond(OK);
    until("the restart", || {
        (world.instances("web").len() == 2).then_some(())
    });
    wait_for(&world, "is online on a");
    assert!(world.text("a", "why web").contains("| stack trace"));
    let outage = until("the outage in the history", || {
        let history = world.run_line("a", "history web").done();
        // On a busy machine, a freeze may precede the failure.
        let mut entries = history["groups"][0]["entries"].as_array()?.iter();
        let entry = entries.find(|entry| entry["kind"] == "failure")?;
        (entry["ongoing"] == false).then(|| entry.clone())
    });
    assert!(
        outage["cause"]
            .as_str()
            .unwrap()
            .contains("HTTP status 500"),
        "{outage}"
    );
    // The outage includes the interval between the two failed attempts.
    assert!(outage["length_ms"].as_u64().unwrap() >= 900, "{outage}");
    let events = world.text("a", "--json events");
    assert!(
        events.contains("failing_since") && !events.contains("stack trace"),
        "{events}"
    );
}
