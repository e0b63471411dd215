//! Requests and command lines that are refused.

use super::world::World;
use crate::schema::published_schema;
use serde_json::{Value, json};
use std::process::{Command, Stdio};

#[test]
fn malformed_requests_are_refused_and_the_next_one_is_served() {
    let world = World::new();
    let mut node = world.node(1);
    let schema = jsonschema::validator_for(&published_schema("elect-request")).unwrap();
    for request in [
        json!([]),
        json!({}),
        json!({"op": "steal"}),
        json!({"op": "pong", "extra": 1}),
        json!({"op": "resign"}),
        json!({"op": "resign", "term": -1}),
        json!({"op": "put", "key": "k", "value": 1}),
        json!({"op": "put", "key": "k", "value": "v", "if_revison": 1}),
        json!({"op": "compare-and-set", "key": "k", "value": "v"}),
        json!({"op": "compare-and-set", "key": "k", "expected": "v"}),
        json!({"op": "get", "key": "k", "id": {}}),
    ] {
        assert!(!schema.is_valid(&request), "{request}");
        assert_eq!(node.call(request.clone())["code"], "invalid", "{request}");
    }
    let long = |bytes: usize| "x".repeat(bytes + 1);
    for request in [
        json!({"op": "get", "key": "", "id": 1}),
        json!({"op": "get", "key": long(1024)}),
        json!({"op": "get", "key": "k", "id": long(256)}),
        json!({"op": "watch", "prefix": long(1024)}),
        json!({"op": "put", "key": "k", "value": long(64 << 10)}),
        json!({"op": "compare-and-set", "key": "k", "expected": long(64 << 10), "value": null}),
        json!({"op": "campaign", "value": long(256)}),
        json!({"op": "put", "key": "k", "value": long(3 << 20)}),
    ] {
        assert!(schema.is_valid(&request));
        assert_eq!(node.call(request)["code"], "invalid");
    }
    for line in ["{", "\u{0}", &"[".repeat(100_000)] {
        node.send(line);
        assert_eq!(node.next()["code"], "invalid");
    }
    node.send(" \r");
    assert_eq!(node.call(json!({"op": "nothing", "id": "a"}))["id"], "a");
    assert_eq!(
        node.call(json!({"op": "get", "key": "k"}))["value"],
        Value::Null
    );

    (0..64).for_each(|id| node.send(json!({"op": "settle", "term": 9, "id": id})));
    assert_eq!(node.call(json!({"op": "observe"}))["code"], "busy");
    node.call(json!({"op": "cancel", "target": 5}));
    assert_eq!(node.call(json!({"op": "observe"}))["event"], "leader");
}

#[track_caller]
fn assert_refused(mut qctl: Command, code: i32, advice: &str) {
    let output = qctl.stderr(Stdio::piped()).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{printed}");
    assert!(printed.contains(advice), "{printed}");
    assert_eq!(output.stdout, b"", "the command has run");
}

#[test]
fn unusable_setups_start_no_command() {
    let world = World::new();
    let elect = |node, options: &[&str]| world.elect(node, options, &["echo", "started"]);
    assert_refused(elect(1, &[]), 105, "--create-log");
    assert_refused(elect(1, &["--name=a b"]), 1, "without spaces");
    assert_refused(elect(1, &["--create-log", "--log-size=1KiB"]), 1, "1 MiB");
    assert_refused(elect(1, &["--wwid=naa.1"]), 107, "naa.1");
    assert_refused(world.elect(1, &[], &[]), 1, "CMD");
    assert_refused(world.elect(1, &[], &["/no/such"]), 127, "not found");
    let delegating = world.elect(1, &[], &["systemctl", "start", "db"]);
    assert_refused(delegating, 107, "--accept-unfenced-command");
    let mut first = world.node(1);
    first.lead();
    assert_refused(elect(1, &[]), 24, "running already");
    assert_refused(elect(2, &["--name=other"]), 107, "election:default");
}
