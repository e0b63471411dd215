//! `qctl cluster check` finds what would go wrong when a node fails.

use crate::world::{Said, World, until};
use serde_json::Value;

/// Returns all findings on a topic, good and bad.
fn about<'a>(said: &'a Said, what: &str) -> Vec<&'a Value> {
    let findings = said.document["findings"].as_array().unwrap().iter();
    findings.filter(|one| one["about"] == what).collect()
}

#[test]
fn a_check_looks_at_every_node_and_names_what_is_missing_where() {
    let world = World::cluster(&["a", "b"]);
    let said = until("every address to be heard", || {
        let said = world.run("b", &["cluster", "check"]);
        (about(&said, "networks")[0]["good"] == true).then_some(said)
    });
    // This test must not depend on the current speed of the machine's disk and timers.
    for what in ["nodes", "disk", "clocks", "versions", "programs"] {
        let found = about(&said, what);
        assert_eq!(found.len(), 1, "{:#}", said.document);
        assert_eq!(found[0]["good"], true, "{:#}", said.document);
    }
    assert_eq!(said.document["seen_by"], "b");
    until("the reads of a takeover to be timed", || {
        let said = world.run("b", &["cluster", "check"]);
        let text = about(&said, "times").last()?["text"].as_str()?;
        text.contains(" and reads its log in ").then_some(())
    });

    world.program("a", "only-on-a");
    let create = ["group", "create", "web", "--", "only-on-a", "-c"];
    let create = [&create[..], &["while :; do sleep 1; done"]].concat();
    world.run("b", &create).done();
    let said = world.run("b", &["cluster", "check"]);
    assert_eq!((said.code, &said.document["good"]), (36, &false.into()));
    let found = about(&said, "programs")[0];
    let text = "web cannot run on b: only-on-a is missing there";
    assert_eq!(found["text"], text);
    let next = "install it there, or: qctl group set web only=a";
    assert_eq!(found["next"], next);

    world.kill_host("b");
    let said = until("the dead node to be missed", || {
        let said = world.run("a", &["cluster", "check"]);
        (about(&said, "nodes")[0]["good"] == false).then_some(said)
    });
    let text = about(&said, "nodes")[0]["text"].as_str().unwrap();
    assert!(text.starts_with("b does not answer"), "{text}");
    assert_eq!(said.code, 36);
}

#[test]
fn a_check_waits_for_a_node_that_is_about_to_be_heard() {
    let world = World::cluster(&["a", "b"]);
    // On a busy machine the node may take longer to start than a check waits.
    let said = until("a check that hears a node that starts meanwhile", || {
        world.kill_host("b");
        until("the node to be missed", || {
            let status = world.run("a", &["status"]).document;
            (status["nodes"][1]["state"] == "offline").then_some(())
        });
        let said = std::thread::scope(|scope| {
            let check = scope.spawn(|| world.run("a", &["cluster", "check"]));
            world.run("b", &["cluster", "start"]).done();
            check.join().unwrap()
        });
        (about(&said, "nodes")[0]["good"] == true).then_some(said)
    });
    assert_eq!(about(&said, "networks")[0]["good"], true);

    // A node that has left is absent on purpose.
    world.run("b", &["node", "leave"]).done();
    let said = world.run("a", &["cluster", "check"]);
    assert_eq!(about(&said, "nodes")[0]["good"], true);
}
