//! The next steps in `qctl status` during a change of the profile, which all else waits for.

use super::quorum_advice::steps_without_owner;
use quorum_api::documents::{Condition, Status};
use quorum_core::conditions::Kind;
use quorum_core::times::Profile;

/// Returns whether `condition` is a change that restricts the whole cluster, and not one node.
pub(super) fn is_open_change(condition: &Condition) -> bool {
    condition.kind == Kind::ProfileChanging.name() && condition.subject_type == "cluster"
}

/// Returns what finishes or undoes `change`. `for_slow_disk` is the step for a measured slow disk.
pub(super) fn steps(
    status: &Status,
    change: &Condition,
    for_slow_disk: Option<String>,
) -> Vec<String> {
    let text = |key| change.details.get(key).and_then(|one| one.as_str());
    let names = |key| {
        let list = change.details.get(key).and_then(|one| one.as_array());
        Vec::from_iter(list.into_iter().flatten().filter_map(|one| one.as_str()))
    };
    let (from, to) = (
        text("from").unwrap_or_default(),
        text("to").unwrap_or_default(),
    );
    let (unreachable, awaited) = (names("unreachable"), names("nodes"));
    if status.owner.is_none() && !unreachable.is_empty() {
        return steps_without_node_or_owner(status, &unreachable);
    }
    if let Some(node) = unreachable.iter().find(|node| awaited.contains(node)) {
        // No machine can join before the change ends, and it cannot end while it waits for a node.
        return vec![
            format!(
                "start {node}, and the change continues. If {node} is gone: qctl node evict {node}"
            ),
            "a replacement can join only after the change: qctl cluster invite".to_owned(),
        ];
    }
    let mut steps = vec![format!(
        "qctl cluster set profile={to}   (waits for the end of the change)"
    )];
    if text("stage") == Some("owner") {
        // The nodes run the new times by now, so a measurement is rated against those.
        if let Some(step) = for_slow_disk {
            steps.push(format!("if no owner appears, {step}"));
            return steps;
        }
        let slower = Profile::ALL.into_iter().take_while(|one| one.name() != to);
        steps.extend(slower.last().map(|one| {
            format!(
                "if no owner appears, the disk may be too slow for {to}: qctl cluster set profile={}",
                one.name()
            )
        }));
        steps.extend(steps_without_owner(status));
    } else if let Some(node) = unreachable.first() {
        steps.push(format!(
            "start {node}. If it is gone for good, wait for the end of the change, and replace it: \
             qctl cluster invite --replaces {node}"
        ));
        steps.push(format!(
            "only if {node} gets no replacement: qctl node evict {node}"
        ));
    } else if from != to && status.owner.is_some() {
        steps.push(format!("qctl cluster set profile={from}   (undoes it)"));
    }
    steps
}

/// Another profile needs every node, and an eviction needs an owner, so neither is advised.
fn steps_without_node_or_owner(status: &Status, unreachable: &[&str]) -> Vec<String> {
    let mut steps = steps_without_owner(status);
    let names = unreachable.join(" and ");
    // Those steps name only the nodes that count as offline.
    if !status.nodes.iter().any(|node| node.state == "offline") {
        steps.insert(0, format!("start or reconnect {names}"));
    }
    if status.disks.is_none() {
        steps.push(format!(
            "only if no owner appears, and you have switched {names} off: qctl cluster recover --no-disk"
        ));
    }
    steps
}
