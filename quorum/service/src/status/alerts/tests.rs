//! Tests of the environment that alert agents receive, including a run of one of Debian's agents.

use super::{Agent, AlertOrigin, environment};
use crate::base::journal::Event;
use quorum_core::views::EVENTS;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::Path;
use test_support::Scratch;

/// An agent from the package `pacemaker-common` that writes a line to a file for each alert.
const FILE_AGENT: &str = "/usr/share/pacemaker/alerts/alert_file.sh.sample";

fn event(kind: &str, of: &[&str]) -> Event {
    let event = json!({
        "number": 7, "time": "2026-02-03T04:05:06.789Z", "kind": kind, "of": of, "text": "it happened",
        "details": {"interval_ms": if kind == "resource-failed" { 5000 } else { 0 }, "took_ms": 12},
    });
    serde_json::from_value(event).unwrap()
}

fn variables_for(event: &Event) -> BTreeMap<&'static str, String> {
    let origin = AlertOrigin {
        cluster: "office".into(),
        node: "a".into(),
    };
    let nodes = [("a", 1), ("b", 2)].map(|(name, number)| (name.to_owned(), number));
    let environment = environment(event, &origin, &nodes.into());
    let count = environment.len();
    let found: BTreeMap<_, _> = environment.into_iter().collect();
    assert_eq!(found.len(), count, "a variable is there twice");
    found
}

#[test]
fn agent_gets_the_same_environment_as_under_pacemaker() {
    let values = |event: &Event, names: &str| {
        let found = variables_for(event);
        let value = |name: &str| found[format!("CRM_alert_{name}").as_str()].clone();
        names.split(' ').map(value).collect::<Vec<_>>().join(" ")
    };
    let failed = event("resource-failed", &["web.service", "web", "a"]);
    let names = "kind rsc node nodeid task interval rc target_rc status exec_time desc";
    assert_eq!(
        values(&failed, names),
        "resource web.service a 1 monitor 5000 1 0 4 12 it happened"
    );
    let lost = event("node-lost", &["b"]);
    assert_eq!(values(&lost, "kind node nodeid desc"), "node b 2 lost");
    assert_eq!(
        values(
            &lost,
            "timestamp timestamp_epoch timestamp_usec node_sequence"
        ),
        "04:05:06 1770091506 789000 7"
    );
    let fenced = event("node-fenced", &["b"]);
    assert_eq!(
        values(&fenced, "kind node task rc desc"),
        "fencing b off 0 Operation off of b by a for qctl@a: OK"
    );
}

#[test]
fn debian_file_agent_handles_every_event() {
    if !Path::new(FILE_AGENT).exists() {
        return test_support::skip("it needs the package pacemaker-common");
    }
    let output_file = Scratch::vacant();
    let agent = Agent {
        program: FILE_AGENT.into(),
        to: output_file.display().to_string(),
        ..Agent::default()
    };
    let mut lines = Vec::new();
    for (kind, _) in EVENTS {
        let of: &[&str] = if kind.starts_with("resource") {
            &["web.service", "web", "a"]
        } else {
            &["b"]
        };
        let environment = variables_for(&event(kind, of));
        agent.run(&environment.into_iter().collect()).unwrap();
        let written = std::fs::read_to_string(&output_file).unwrap();
        std::fs::remove_file(&output_file).unwrap();
        // For an unknown kind of alert, the agent dumps its environment.
        assert_eq!(
            written.contains("CRM_alert_desc=it happened"),
            written.contains("Unhandled")
        );
        lines.push(written.lines().next().unwrap().to_owned());
    }
    let operation = |task: &str| {
        format!("04:05:06: Resource operation '{task}' for 'web.service' on 'a': it happened")
    };
    assert_eq!(
        lines[..8],
        [
            "04:05:06: Node 'b' is now 'member'".to_owned(),
            "04:05:06: Node 'b' is now 'lost'".to_owned(),
            "04:05:06: Fencing Operation off of b by a for qctl@a: OK".to_owned(),
            "04:05:06: Fencing Operation off of b by a for qctl@a: OK".to_owned(),
            operation("start"),
            operation("stop"),
            operation("monitor (5000)"),
            operation("stop"),
        ]
    );
    let rest = lines[8..].iter();
    assert!(rest.clone().count() > 0);
    for line in rest {
        assert_eq!(line, "04:05:06: Unhandled cluster alert");
    }
}
