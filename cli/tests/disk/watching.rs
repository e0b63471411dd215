//! `qctl disk watch` streams changes as they happen.

use super::world::World;
use crate::shown::CliFixture as _;
use serde_json::Value;
use std::io::{BufRead, BufReader, Lines, Write as _};
use std::process::{ChildStdout, Stdio};
use test_support::KilledOnDrop;

struct Watch {
    _child: KilledOnDrop,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Watch {
    fn start(world: &World, arguments: &str) -> Self {
        let mut child = world
            .qctl(&format!("--json disk watch {arguments} --interval 20ms"))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let _child = KilledOnDrop(child);
        Self { _child, lines }
    }

    /// Returns the next event, validated against its schema.
    fn next(&mut self) -> Value {
        let event: Value = serde_json::from_str(&self.lines.next().unwrap().unwrap()).unwrap();
        crate::schema::assert_schema_valid(&event);
        event
    }

    /// Returns the names of the next `count` events.
    fn next_event_names(&mut self, count: usize) -> Vec<String> {
        (0..count)
            .map(|_| self.next()["event"].as_str().unwrap().to_owned())
            .collect()
    }
}

#[test]
fn changes_by_other_hosts_appear_as_typed_events() {
    let world = World::with_disk();
    let mut watch = Watch::start(&world, "emu:q?nexus=watcher");
    assert_eq!(watch.next()["state"]["generation"], 0);

    assert_eq!(world.code("disk pr register emu:q?nexus=a --key 0xa"), 0);
    let added = watch.next();
    assert_eq!(added["event"], "registration-added");
    assert_eq!(added["registration"]["key"], "0xa");
    assert_eq!(watch.next()["to"], 1);

    assert_eq!(world.code("disk pr reserve emu:q?nexus=a --type we"), 0);
    let changed = watch.next();
    assert_eq!(changed["event"], "holder-changed");
    assert_eq!(changed["from"], Value::Null);
    assert_eq!(changed["to"]["type"], "we");

    assert_eq!(world.code("disk reset --lun emu:q?nexus=a --yes"), 0);
    let reset = watch.next();
    assert_eq!(reset["event"], "reset");
    assert_eq!(reset["attention"]["asc"], "0x29");

    assert_eq!(world.code("disk pr unregister emu:q?nexus=a"), 0);
    assert_eq!(
        watch.next_event_names(3),
        ["registration-removed", "holder-changed", "generation"]
    );
}

#[test]
fn count_and_for_options_end_the_watch() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa"]);
    let output = world.output("disk watch emu:q?nexus=w --count 1");
    assert_eq!(output.status.code(), Some(0));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.contains("found                 generation 1, 1 registration, reservation none"));
    assert_eq!(text.lines().count(), 1);
    assert_eq!(
        world.code("disk watch emu:q?nexus=w --for 10ms --interval 5ms"),
        0
    );
}

#[test]
fn watch_reports_a_path_failure_and_continues() {
    let world = World::with_disk();
    let mut child = world
        .qctl("--json")
        .args([
            "--fault",
            "at 2 on TUR: drop",
            "disk",
            "watch",
            "emu:q?nexus=w",
        ])
        .args(["--interval", "20ms", "--count", "3"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let events: Vec<Value> = BufReader::new(child.stdout.take().unwrap())
        .lines()
        .map(|line| serde_json::from_str(&line.unwrap()).unwrap())
        .collect();
    assert_eq!(child.wait().unwrap().code(), Some(0));
    let reported: Vec<_> = events
        .iter()
        .map(|event| (&event["event"], &event["usable"]))
        .collect();
    assert_eq!(
        reported,
        [
            (&Value::from("found"), &Value::Null),
            (&Value::from("path"), &Value::from(false)),
            (&Value::from("path"), &Value::from(true)),
        ]
    );
}

#[test]
fn watch_exits_when_stdout_is_closed() {
    let world = World::with_disk();
    let (reader, mut writer) = std::io::pipe().unwrap();
    let mut child = world
        .qctl("--json disk watch emu:q?nexus=w --interval 20ms")
        .stdout(writer.try_clone().unwrap())
        .spawn()
        .unwrap();
    BufReader::new(reader).lines().next().unwrap().unwrap();
    // Wait for the pipe to close. A child that another test has just forked may still hold the
    // pipe's read end.
    crate::running::until("the pipe to close", || writer.write(b"\n").err());
    assert_eq!(world.code("disk pr register emu:q?nexus=a --key 0xa"), 0);
    assert_eq!(child.wait().unwrap().code(), Some(0));
}
