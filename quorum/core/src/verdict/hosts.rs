//! The conditions that follow from what the nodes' probes have put into their reports.

use super::details::{ClusterDetails, Condition, NodeDetails};
use crate::node::Node;
use crate::placement::{Facts, Gap};
use crate::reach::{Reach, probed_networks};
use crate::views::Views;
use crate::watchdog::Watchdog;

/// Returns a condition for each network with lost references, and for each member that cannot probe.
pub(super) fn references(node: &Node, seen: &Facts) -> Vec<Condition> {
    let mut found = Vec::new();
    for probed in probed_networks(node.views()) {
        let network = probed.name.clone();
        let (mut nodes, mut is_reached) = (Vec::new(), false);
        for (member, state) in seen.member_reports(node.views(), node.reports()) {
            match state.reach(&network) {
                Some(Reach::Reached(_)) => is_reached = true,
                Some(Reach::Lost(_)) => nodes.push(member.name.clone()),
                Some(Reach::Unprobed(why)) => {
                    let (network, node, why) = (network.clone(), member.name.clone(), why.clone());
                    let details = ClusterDetails::ReferenceUnprobed { network, node, why };
                    found.push(details.into_condition().unknown());
                }
                Some(Reach::Doubtful) | None => {}
            }
        }
        if nodes.is_empty() {
            continue;
        }
        let references = probed.references.iter().map(ToString::to_string).collect();
        let details = if is_reached {
            ClusterDetails::ReferenceLost {
                network,
                nodes,
                references,
            }
        } else {
            ClusterDetails::ReferenceDown {
                network,
                nodes,
                references,
            }
        };
        found.push(details.into_condition());
    }
    found
}

/// Returns a condition for each watchdog that is set but protects nothing, or is being tested.
pub(super) fn watchdogs(views: &Views) -> impl Iterator<Item = Condition> {
    let nodes = views.nodes.values().filter(|node| !node.evicted);
    nodes.filter_map(|one| {
        let (node, watchdog) = (&one.name, one.watchdog.as_ref()?);
        let details = match watchdog.pending_test {
            Some(_) => NodeDetails::WatchdogInTest,
            None => unusable_watchdog(node, watchdog, watchdog.wait().err()?),
        };
        Some(details.about(node))
    })
}

/// Describes the watchdog of `node`, which protects nothing for the reason `why`.
pub fn unusable_watchdog(node: &str, watchdog: &Watchdog, why: &str) -> NodeDetails {
    let why = why.to_owned();
    if watchdog.check.is_none() {
        return NodeDetails::WatchdogUnchecked { why };
    }
    let remedy = watchdog.remedy(node);
    NodeDetails::WatchdogUnusable { why, remedy }
}

/// Returns a condition for each node that reports a fault.
pub(super) fn state_directories(seen: &Facts) -> impl Iterator<Item = Condition> {
    seen.nodes.iter().filter_map(|(name, node)| {
        let why = node.faults.gaps.get(&Gap::StateDirectory)?.clone();
        Some(NodeDetails::StateDirectory { why }.about(name))
    })
}

/// Returns a condition for each node that reports a fault.
pub(super) fn certificates(seen: &Facts) -> impl Iterator<Item = Condition> {
    seen.nodes.iter().filter_map(|(name, node)| {
        let why = node.faults.gaps.get(&Gap::Certificate)?.clone();
        let details = if node.is_https_down {
            NodeDetails::HttpsNotServed { why }
        } else {
            NodeDetails::Certificate { why }
        };
        Some(details.about(name))
    })
}

pub(super) fn missing_mounts(seen: &Facts) -> impl Iterator<Item = Condition> {
    let members = seen.nodes.iter().filter(|(_, node)| node.member);
    members.flat_map(|(name, node)| {
        node.faults.gaps.iter().filter_map(move |(gap, why)| {
            let Gap::Mount(path) = gap else { return None };
            let (path, why) = (path.clone(), why.clone());
            Some(NodeDetails::MountMissing { path, why }.about(name))
        })
    })
}
