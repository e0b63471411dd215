//! Recovers the facts of a status from its sentences.

use quorum::service::node::{Condition, Group, GroupFacts, Health, HealthState, Resource, Status};
use quorum_core::internal::Kind;
use serde_json::json;
use std::collections::BTreeMap;

/// The words that identify the problems for which `status` has its own advice.
const KINDS: [(&str, Kind); 7] = [
    ("this machine runs without it", Kind::RunsWithoutDisk),
    ("no network leads to this machine", Kind::Isolated),
    (Status::BEHIND, Kind::Behind),
    ("the HTTPS certificate of ", Kind::Certificate),
    (" is fenced,", Kind::NodeFenced),
    (" gets no lease while", Kind::NodeFenced),
    (" has nowhere to go", Kind::NoFailoverTarget),
];

/// Derives the verdict for a service up to version 0.1.2.
pub(crate) fn health(status: &Status) -> Health {
    let mut wanted = status.groups.iter().filter(|group| group.wanted);
    let state = if status.healthy {
        HealthState::Healthy
    } else if status.role == "seeking" || wanted.any(|group| group.state != "online") {
        HealthState::Down
    } else {
        HealthState::Degraded
    };
    Health::new(state, status.problems.clone())
}

/// Estimates the conditions of a service up to version 0.1.3, well enough to choose advice. The
/// first word counts as the subject, and as a group unless the kind is about a node.
pub(crate) fn conditions(status: &Status) -> Vec<Condition> {
    let estimate = |text: &String| {
        let known = KINDS.iter().find(|(words, _)| text.contains(words));
        let kind = known.map_or(Kind::Unrecognized, |(_, kind)| *kind);
        let reason = text
            .contains(" cannot be served")
            .then_some("https-not-served");
        serde_json::from_value(json!({
            "kind": kind.name(),
            "subject_type": if kind == Kind::NodeFenced { "node" } else { "group" },
            "subject": text.split(' ').next(),
            "status": "true",
            "severity": "degraded",
            "since": "",
            "text": text,
            "details": { "reason": reason },
        }))
        .ok()
    };
    status.problems.iter().filter_map(estimate).collect()
}

/// Recovers the facts that `qctl` uses, for a service up to version 0.1.3.
pub(crate) fn group_facts(status: &Status) -> BTreeMap<String, GroupFacts> {
    let recover = |group: &Group| {
        let mut facts = GroupFacts::default();
        for (name, resource) in &group.resources {
            if resource.why.as_deref() == Some(Resource::STOPPED) {
                facts.stopped.push(name.clone());
            }
        }
        if group.state == "waiting" && group.why.contains(" of its data") {
            facts.wait = Some("copy".to_owned());
        }
        if let Some((_, names)) = group.why.split_once(Group::DISPLACES) {
            facts.displaces = names.split(", ").map(str::to_owned).collect();
        }
        (group.name.clone(), facts)
    };
    status.groups.iter().map(recover).collect()
}

/// Returns whether a group's state names its hold in the words of an earlier version.
pub(crate) fn names_hold(group: &Group) -> bool {
    group.why.ends_with("is held")
}

/// Returns whether a group's failure, which the database stores as text, names this resource.
pub(crate) fn blames(group: &Group, resource: &str) -> bool {
    group.why.contains(&format!(" {resource}: "))
}

/// Returns whether the `why` of a copy, which nodes exchange as text, says that it has no data.
pub(crate) fn is_empty_copy(why: &str) -> bool {
    why.contains("empty")
}
