//! The next steps in `qctl status` for a lost address, link or network.

use super::findings::Findings;
use quorum_api::documents::{Condition, Status};
use quorum_core::conditions::Kind;
use std::collections::BTreeSet;

fn conditions<'a>(findings: &Findings<'a>) -> impl Iterator<Item = &'a Condition> {
    let all = findings.0.conditions.iter();
    all.filter(|one| one.kind == Kind::NetworkLost.name())
}

/// Returns the only next step if this node has lost an address, and reaches no other node. The
/// steps for offline nodes would then mislead.
pub(super) fn cut_off_step(status: &Status, findings: &Findings<'_>) -> Option<String> {
    let own = &status.seen_by;
    let mut others = status.nodes.iter().filter(|node| node.name != *own);
    if others.any(|node| ["online", "paused"].contains(&node.state.as_str())) {
        return None;
    }
    let mut faults = conditions(findings).filter(|one| one.subject == *own);
    let command = faults.find_map(adoption_command)?;
    Some(format!(
        "{command}   (adopts this machine's new address; or restore the old one)"
    ))
}

/// Returns a step for each replaced address and each broken network.
pub(super) fn steps(findings: &Findings<'_>) -> BTreeSet<String> {
    let step = |one: &Condition| {
        let node = &one.subject;
        if let Some(command) = adoption_command(one) {
            return format!("{command}   (on {node}; or restore its old address)");
        }
        if let Some(listens) = texts(one, "listens") {
            let listens = listens.join(",");
            return format!(
                "qctl node set {node} address={listens}   (records the addresses that {node} uses; \
                 or give it the missing one)"
            );
        }
        match one.details.get("network").and_then(|name| name.as_str()) {
            Some(name) => format!(
                "repair network {name}: qctl network show {name}. If it is gone for good: qctl \
                 network set {name} --for nothing"
            ),
            None => format!("repair the networks of {node}: qctl cluster check"),
        }
    };
    let is_explained = |one: &Condition| {
        texts(one, "machines")
            .is_some_and(|all| all.iter().all(|node| has_wrong_address(findings, node)))
    };
    let causes = conditions(findings).filter(|one| !is_explained(one));
    causes.map(step).collect()
}

/// Returns whether the cluster has recorded an address for `node` that its machine does not have.
pub(super) fn has_wrong_address(findings: &Findings<'_>, node: &str) -> bool {
    conditions(findings).any(|one| one.subject == node && texts(one, "listens").is_some())
}

fn texts<'a>(condition: &'a Condition, key: &str) -> Option<Vec<&'a str>> {
    let list = condition.details.get(key)?.as_array()?;
    Some(list.iter().filter_map(|one| one.as_str()).collect())
}

fn adoption_command(condition: &Condition) -> Option<String> {
    let addresses = texts(condition, "addresses")?.join(" --address ");
    Some(format!("qctl cluster start --address {addresses}"))
}
