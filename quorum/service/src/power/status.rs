//! What `status` and `node power list` say about power devices.
//!
//! Only the node that ran an agent knows how it failed. That node publishes the failure as a
//! [`Gap`], so that every node reports the same problems.

use crate::base::Context;
use crate::base::client::Ask;
use crate::base::conditions::{Condition, NodeDetails};
use quorum_api::extensible::Fields;
use quorum_api::requests::{NodePower, PowerDevice};
use quorum_arbiter::host::now;
use quorum_core::level::Level;
use quorum_core::placement::{Facts, Gap};
use quorum_core::power::{Device, Doubt, Method, TestResult};
use quorum_core::views::{Node, Views};
use std::collections::BTreeMap;

/// Returns this node's failed checks and, on the owner, the reasons why nodes are not yet off.
pub(crate) fn gaps(cx: &Context) -> impl Iterator<Item = (Gap, String)> {
    let checks = cx.node.power_checks().into_iter();
    let faults =
        checks.filter_map(|check| Some((Gap::PowerDevice(check.fault_subject()), check.fault?)));
    faults.chain(cx.node.views().nodes.values().filter_map(|node| {
        let why = cx.node.fencing_obstacle(node.number)?;
        Some((Gap::Fencing(node.name.clone()), why.to_owned()))
    }))
}

pub(crate) fn conditions(views: &Views, seen: &Facts) -> impl Iterator<Item = Condition> {
    views.nodes.values().flat_map(|node| {
        let faults = faults_of(views, node, seen).into_iter();
        faults.map(|details| details.about(&node.name))
    })
}

/// Returns a warning and the next step for each method of `node` that has passed no test.
pub(crate) fn test_warnings(node: &Node) -> Vec<(String, String)> {
    let Node { name, power, .. } = node;
    let warnings = (1..).zip(&power.methods).filter_map(|(number, method)| {
        let state = match power.test_result(method) {
            TestResult::Untested => "is untested, and may switch another machine",
            TestResult::Failed => "has failed, and needs a new test",
            TestResult::Passed => return None,
        };
        Some((
            format!("power method {number} of {name} {state}"),
            format!("qctl node fence {name} --test --method {number}"),
        ))
    });
    warnings.collect()
}

/// Returns the reason why a node is not yet off, if the owner has published one.
pub(super) fn obstacle<'a>(node: &str, seen: &'a Facts) -> Option<&'a str> {
    reporters(seen, &Gap::Fencing(node.to_owned()))
        .into_keys()
        .next()
}

fn faults_of(views: &Views, node: &Node, seen: &Facts) -> Vec<NodeDetails> {
    let (power, mut faults) = (&node.power, Vec::new());
    if power.is_confirmed_off() {
        faults.push(NodeDetails::Fenced);
    } else if let Some(why) = obstacle(&node.name, seen).map(str::to_owned) {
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

pub(crate) fn show(cx: &Context, ask: Ask) {
    let (snapshot, at) = (cx.node.take_snapshot(), now());
    ask.reply.answer_in_background(move || {
        let (views, seen) = (snapshot.views(), snapshot.facts(at));
        Vec::from_iter(
            views
                .nodes
                .values()
                .map(|node| document(views, node, &seen)),
        )
    });
}

fn document(views: &Views, node: &Node, seen: &Facts) -> NodePower {
    let device = |one: &Device| PowerDevice::new(&one.agent, one.parameters.clone());
    let method = |one: &Method| one.devices.iter().map(device).collect();
    let test = |one: &Method| match node.power.test_result(one) {
        TestResult::Untested => "untested".to_owned(),
        TestResult::Passed => "passed".to_owned(),
        TestResult::Failed => "failed".to_owned(),
    };
    NodePower::from(Fields::<NodePower> {
        node: node.name.clone(),
        methods: node.power.methods.iter().map(method).collect(),
        stays_off: node.power.stays_off,
        request_open: node.power.request.is_some(),
        confirmed_off: node.power.is_confirmed_off(),
        problems: faults_of(views, node, seen)
            .iter()
            .map(|one| one.text(&node.name))
            .collect(),
        tests: node.power.methods.iter().map(test).collect(),
    })
}
