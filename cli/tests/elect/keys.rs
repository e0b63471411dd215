//! Reads, writes and streams, on the leader and on a follower.

use super::world::{Node, World};
use serde_json::{Value, json};
use std::fs::File;
use std::process::Command;

fn put(node: &mut Node, key: &str, value: &str) -> Value {
    node.call(json!({"op": "put", "key": key, "value": value}))
}

fn written(revision: u64) -> Value {
    json!({"event": "written", "revision": revision})
}

fn entry(key: &str, value: Option<&str>, revision: u64) -> Value {
    json!({"key": key, "value": value, "revision": revision})
}

#[test]
fn leader_writes_under_conditions_and_reads_its_own_writes() {
    let world = World::new();
    let mut node = world.node(1);
    assert_eq!(put(&mut node, "k", "early")["code"], "not-leader");
    node.lead();
    let swap = |expected: Value, value: Value| json!({"op": "compare-and-set", "key": "k", "expected": expected, "value": value});
    let text = "line\n\"quoted\" \u{0} ü 🗝";
    assert_eq!(node.call(swap(Value::Null, text.into())), written(1));
    let conflict = json!({"event": "conflict", "key": "k", "value": text, "revision": 1});
    for refused in [
        swap(Value::Null, "b".into()),
        swap("other".into(), Value::Null),
        json!({"op": "put", "key": "k", "value": "b", "if_revision": 0}),
        json!({"op": "delete", "key": "k", "if_revision": 2}),
    ] {
        assert_eq!(node.call(refused), conflict);
    }
    node.send(json!({"op": "put", "key": "k", "value": "", "if_revision": 1}));
    node.send(json!({"op": "get", "key": "k", "id": 7}));
    assert_eq!(node.next(), written(2));
    let read = json!({
        "event": "value", "key": "k", "value": "", "revision": 2, "as_of": 2,
        "linearizable": true, "age_ms": 0.0, "id": 7,
    });
    assert_eq!(node.next(), read);
    assert_eq!(node.call(swap("".into(), Value::Null)), written(3));
    assert_eq!(node.call(json!({"op": "get", "key": "k"}))["revision"], 0);

    // More than the limit of outstanding requests, before any reply is read.
    (0..700).for_each(|_| node.send(json!({"op": "delete", "key": "k"})));
    (4..704).for_each(|revision| assert_eq!(node.next(), written(revision)));
}

#[test]
fn follower_observes_watches_and_settles() {
    let world = World::new();
    let (mut first, mut second) = (world.node(1), world.node(2));
    assert_eq!(
        second.call(json!({"op": "observe", "id": 1}))["leader"],
        Value::Null
    );
    let term = first.call(json!({"op": "campaign", "value": "a:80"}))["term"].clone();
    let leader = json!({"node": 1, "term": term, "value": "a:80"});
    assert_eq!(second.expect("leader")["leader"], leader);
    assert_eq!(
        second.call(json!({"op": "cancel", "target": 1}))["event"],
        "done"
    );

    second.send(json!({"op": "get", "key": "jobs/1", "min_revision": 1}));
    put(&mut first, "jobs/1", "a");
    let read = second.expect("value");
    assert_eq!(
        [&read["value"], &read["linearizable"]],
        [&json!("a"), &json!(false)]
    );
    assert!(read["age_ms"].as_f64().unwrap() > 0.0);
    let changed = second.call(json!({"op": "watch", "prefix": "jobs/"}));
    assert_eq!(changed["entries"], json!([entry("jobs/1", Some("a"), 1)]));
    put(&mut first, "other", "b");
    first.call(json!({"op": "delete", "key": "jobs/1"}));
    assert_eq!(
        second.expect("changed")["entries"],
        json!([entry("jobs/1", None, 0)])
    );

    // The term may still write, so the reply to the later request comes first.
    second.send(json!({"op": "settle", "term": term}));
    assert_eq!(
        second.call(json!({"op": "list"}))["entries"],
        json!([entry("other", Some("b"), 2)])
    );
    put(&mut first, "last", "c");
    assert_eq!(
        first.call(json!({"op": "resign", "term": term}))["event"],
        "done"
    );
    first.lead();
    assert_eq!(second.expect("settled")["as_of"], 4);
}

#[test]
fn large_state_arrives_in_pages_and_a_full_log_refuses_more() {
    let world = World::new();
    let mut node = world.node(1);
    node.lead();
    let (value, mut keys) = ("v".repeat(64 << 10), Vec::new());
    let refusal = loop {
        let key = format!("{:03}", keys.len());
        let reply = put(&mut node, &key, &value);
        if reply["event"] != "written" {
            break reply;
        }
        keys.push(Value::from(key));
    };
    assert_eq!(refusal["code"], "full");
    let keys_of = |page: &Value| {
        let entries = page["entries"].as_array().unwrap();
        Vec::from_iter(entries.iter().map(|it| it["key"].clone()))
    };
    let (mut listed, mut page) = (Vec::new(), node.call(json!({"op": "list"})));
    assert_eq!(page["more"], true);
    while page["more"] == true {
        listed.extend(keys_of(&page));
        page = node.call(json!({"op": "list", "after": listed.last()}));
    }
    assert_eq!([listed, keys_of(&page)].concat(), keys);
    node.send(json!({"op": "watch", "id": 1}));
    let mut watched = Vec::new();
    while watched.len() < keys.len() {
        watched.extend(keys_of(&node.expect("changed")));
    }
    assert_eq!(watched, keys);
    node.call(json!({"op": "cancel", "target": 1}));
    assert_eq!(
        node.call(json!({"op": "delete", "key": "000"}))["event"],
        "written"
    );
}

/// The image has a snapshot, and after it a record of each operation and each condition.
#[test]
fn keys_of_the_first_format_are_still_read() {
    let world = World::new();
    let image = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/elect/0.2.0-keys.gz");
    let disk = File::create(world.0.file("disk")).unwrap();
    let unpacked = Command::new("zcat").arg(image).stdout(disk).status();
    assert!(unpacked.unwrap().success());
    let mut node = world.node_with(1, &[]);
    let listed = node.call(json!({"op": "list"}));
    let expected = [
        entry("by-revision", Some("new"), 21),
        entry("by-value", Some("ü"), 22),
        entry("empty", Some(""), 23),
        entry("in-snapshot", Some("old"), 1),
    ];
    assert_eq!(listed["entries"], json!(expected));
    assert_eq!(listed["as_of"], 24);
}
