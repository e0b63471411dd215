//! The conditions of power devices.
//!
//! Only the node that ran an agent knows how it failed. That node publishes the failure as a
//! [`Gap`], so that every node reports the same problems.

use super::details::{Condition, NodeDetails};
use crate::level::Level;
use crate::placement::{Facts, Gap};
use crate::power::{Doubt, TestResult};
use crate::views::{Node, Views};
use std::collections::BTreeMap;

pub(super) fn conditions(views: &Views, seen: &Facts) -> impl Iterator<Item = Condition> {
    views.nodes.values().flat_map(|node| {
        let faults = power_faults(views, node, seen).into_iter();
        faults.map(|details| details.about(&node.name))
    })
}

/// Returns the reason why a node is not yet off, if the owner has published one.
pub fn fencing_obstacle<'a>(node: &str, seen: &'a Facts) -> Option<&'a str> {
    reporters(seen, &Gap::Fencing(node.to_owned()))
        .into_keys()
        .next()
}

/// Returns what is wrong with the fencing of `node`.
pub fn power_faults(views: &Views, node: &Node, seen: &Facts) -> Vec<NodeDetails> {
    let (power, mut faults) = (&node.power, Vec::new());
    if power.is_confirmed_off() {
        faults.push(NodeDetails::Fenced);
    } else if let Some(why) = fencing_obstacle(&node.name, seen).map(str::to_owned) {
        faults.push(NodeDetails::FencingBlocked { why });
    } else if power.request.is_some() {
        faults.push(NodeDetails::FencingRequested);
    }
    for (method, settings) in (1..).zip(&power.methods) {
        // A distrusted device has a fault of its own, below.
        if power.trusts_devices_of(settings) {
            if power.test_result(settings) == TestResult::Failed {
                faults.push(NodeDetails::PowerTestFailed { method });
            } else if let Some(doubt) = power.doubt(settings)
                && views.cluster.has_level(Level::SEVEN)
            {
                faults.push(NodeDetails::PowerUnproven {
                    method,
                    is_used: power.trusts_method(settings),
                    needs_test: doubt == Doubt::NoTest,
                });
            }
        }
        if settings.devices.len() > 1 {
            let feeds = reporters(seen, &Gap::PowerDevice(settings.id())).into_keys();
            faults.extend(feeds.map(|why| NodeDetails::PowerFeedOff {
                method,
                why: why.to_owned(),
            }));
        }
        for device in &settings.devices {
            if !power.trusts(device) {
                let device = device.label();
                faults.push(NodeDetails::PowerUntrusted { method, device });
                continue;
            }
            for (why, nodes) in reporters(seen, &Gap::PowerDevice(device.id())) {
                faults.push(NodeDetails::PowerUnreachable {
                    method,
                    nodes: nodes.into_iter().map(str::to_owned).collect(),
                    why: why.to_owned(),
                });
            }
        }
    }
    faults
}

/// Returns the members that report a gap, grouped by their reason.
fn reporters<'a>(seen: &'a Facts, wanted: &Gap) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut by_reason: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (name, node) in seen.nodes.iter().filter(|(_, node)| node.member) {
        if let Some(why) = node.faults.gaps.get(wanted) {
            by_reason
                .entry(why.as_str())
                .or_default()
                .push(name.as_str());
        }
    }
    by_reason
}
