//! What this node reports about power devices, and what `node power list` says about them.

use crate::base::Context;
use crate::base::client::Ask;
use quorum_api::extensible::Fields;
use quorum_api::requests::{NodePower, PowerDevice};
use quorum_arbiter::host::now;
use quorum_core::placement::{Facts, Gap};
use quorum_core::power::{Device, Method, TestResult};
use quorum_core::verdict::power_faults;
use quorum_core::views::{Node, Views};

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
        problems: power_faults(views, node, seen)
            .iter()
            .map(|one| one.advice(&node.name).text)
            .collect(),
        tests: node.power.methods.iter().map(test).collect(),
    })
}
