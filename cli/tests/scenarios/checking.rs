//! `qctl cluster check` finds what would go wrong when a node fails.

use crate::fixtures::checking::findings_about;
use crate::world::{World, until};

#[test]
fn check_reports_missing_programs_and_nodes() {
    let world = World::cluster(&["a", "b"]);
    let outcome = until("every address to be heard", || {
        let outcome = world.run("b", &["cluster", "check"]);
        (findings_about(&outcome, "networks")[0]["good"] == true).then_some(outcome)
    });
    // This test must not depend on the current speed of the machine's disk and timers.
    for topic in ["nodes", "disk", "clocks", "versions", "programs"] {
        let mut found = findings_about(&outcome, topic);
        // The modules `exclusion` and `rehearsals` test the further findings about the disk.
        found.retain(|one| {
            let text = one["text"].as_str().unwrap();
            let further = ["shuts out", "proven", "rehearsed", "reservation change"];
            !further.iter().any(|words| text.contains(words))
        });
        assert_eq!(found.len(), 1, "{:#}", outcome.document);
        assert_eq!(found[0]["good"], true, "{:#}", outcome.document);
    }
    assert_eq!(outcome.document["seen_by"], "b");
    until("the reads of a takeover to be timed", || {
        let outcome = world.run("b", &["cluster", "check"]);
        let text = findings_about(&outcome, "times").last()?["text"].as_str()?;
        text.contains(" and reads its log in ").then_some(())
    });

    world.install_program("a", "only-on-a");
    let create = ["group", "create", "web", "--", "only-on-a", "-c"];
    let create = [&create[..], &["while :; do sleep 1; done"]].concat();
    world.run("b", &create).done();
    let outcome = world.run("b", &["cluster", "check"]);
    assert_eq!(
        (outcome.code, &outcome.document["good"]),
        (36, &false.into())
    );
    let found = findings_about(&outcome, "programs")[0];
    let text = "web cannot run on b: only-on-a is missing there";
    assert_eq!(found["text"], text);
    let next = "install it there, or: qctl group set web only=a";
    assert_eq!(found["next"], next);

    world.kill_host("b");
    let outcome = until("the dead node to be missed", || {
        let outcome = world.run("a", &["cluster", "check"]);
        (findings_about(&outcome, "nodes")[0]["good"] == false).then_some(outcome)
    });
    let text = findings_about(&outcome, "nodes")[0]["text"]
        .as_str()
        .unwrap();
    assert!(text.starts_with("b is unreachable"), "{text}");
    assert_eq!(outcome.code, 36);
}

#[test]
fn check_waits_for_a_starting_node() {
    let world = World::cluster(&["a", "b"]);
    // On a busy machine, the check may time out before the node has started.
    let outcome = until("a check that hears a node that starts meanwhile", || {
        world.kill_host("b");
        until("the node to be missed", || {
            let status = world.run("a", &["status"]).document;
            (status["nodes"][1]["state"] == "offline").then_some(())
        });
        let outcome = std::thread::scope(|scope| {
            let check = scope.spawn(|| world.run("a", &["cluster", "check"]));
            world.run("b", &["cluster", "start"]).done();
            check.join().unwrap()
        });
        (findings_about(&outcome, "nodes")[0]["good"] == true).then_some(outcome)
    });
    assert_eq!(findings_about(&outcome, "networks")[0]["good"], true);

    // A node that has left is absent on purpose.
    world.run("b", &["node", "leave"]).done();
    let outcome = world.run("a", &["cluster", "check"]);
    assert_eq!(findings_about(&outcome, "nodes")[0]["good"], true);
}
