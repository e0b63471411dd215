//! The next steps in `qctl status` for a lost address, link or network.

use super::findings::Findings;
use quorum::service::node::{Condition, Status};
use quorum_core::internal::Kind;
use std::collections::BTreeSet;

fn conditions(findings: &Findings) -> impl Iterator<Item = &Condition> {
    let all = findings.conditions.iter().flatten();
    all.filter(|one| one.kind == Kind::NetworkLost.name())
}

/// Returns the only next step if this node has lost an address, and reaches no other node. The
/// steps for offline nodes would then mislead.
pub(super) fn cut_off_step(status: &Status, findings: &Findings) -> Option<String> {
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
pub(super) fn steps(findings: &Findings) -> BTreeSet<String> {
    let step = |one: &Condition| {
        let node = &one.subject;
        if let Some(command) = adoption_command(one) {
            return format!("{command}   (on {node}; or restore its old address)");
        }
        match one.details.get("network").and_then(|name| name.as_str()) {
            Some(name) => format!(
                "repair network {name}: qctl network show {name}. If it is gone for good: qctl \
                 network set {name} --for nothing"
            ),
            None => format!("repair the networks of {node}: qctl cluster check"),
        }
    };
    conditions(findings).map(step).collect()
}

fn adoption_command(condition: &Condition) -> Option<String> {
    let addresses = condition.details.get("addresses")?.as_array()?;
    let addresses = Vec::from_iter(addresses.iter().filter_map(|one| one.as_str()));
    let addresses = addresses.join(" --address ");
    Some(format!("qctl cluster start --address {addresses}"))
}
