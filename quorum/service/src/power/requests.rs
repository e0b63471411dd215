//! Turns `node power` and `node fence` into changes, and decides when a fencing has finished.

use crate::base::Context;
use crate::base::changes::{Goal, ParsedChange};
use crate::base::client::{Ask, is_validation_only};
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_api::requests::{AddPower, FenceMode, FenceNode, RemovePower};
use quorum_arbiter::host::now;
use quorum_core::Step;
use quorum_core::change::{Verb, code};
use quorum_core::power::Method;
use quorum_core::verdict::fencing_obstacle;

pub(crate) fn add(
    AddPower {
        node,
        devices,
        stays_off,
        trust,
        ..
    }: AddPower,
) -> ParsedChange {
    let mut words = Vec::new();
    for device in devices {
        words.extend((!words.is_empty()).then(|| "--and".to_owned()));
        words.push(device.agent);
        words.extend(
            device
                .parameters
                .iter()
                .map(|(name, value)| format!("{name}={value}")),
        );
    }
    // The owner validates this too, but a literal password must not leave this node.
    Method::parse(&words)
        .map_err(|why| Problem::new(code::USAGE, why, Step::add_power_device_help()))?;
    Ok((
        Verb::AddPowerMethod {
            node,
            words,
            stays_off,
            trust,
        },
        None,
    ))
}

pub(crate) fn remove(RemovePower { node, method, .. }: RemovePower) -> ParsedChange {
    Ok((Verb::RemovePowerMethod { node, method }, None))
}

pub(crate) fn fence(cx: &Context, ask: &Ask) -> ParsedChange {
    let FenceNode {
        node,
        mode,
        method,
        yes,
        ..
    } = ask.read()?;
    if node == cx.name_of(cx.me) {
        let what = format!("{node} cannot fence itself");
        return Err(Problem::new(
            code::REFUSED,
            what,
            "run the command on another node",
        ));
    }
    if !yes && !is_validation_only(ask) {
        let what = format!("fencing {node} needs a confirmation");
        let next = "repeat the request with \"yes\": true";
        return Err(Problem::new(code::REFUSED, what, next).needing_consent());
    }
    let goal = Some(Goal::Fenced(node.clone()));
    match (mode, method) {
        (FenceMode::Off, None) => Ok((Verb::FenceNode { node }, goal)),
        (FenceMode::Test, _) => Ok((Verb::TestFencing { node, method }, goal)),
        (FenceMode::Confirm, None) => Ok((Verb::ConfirmNodeOff { node }, None)),
        _ => Err(Problem::new(
            code::USAGE,
            "only a test can name a method",
            Step::fence_help(),
        )),
    }
}

/// Returns what `node fence` still waits for.
pub(crate) fn unfinished(cx: &Context, node: &str) -> Option<String> {
    cx.node.views().nodes.get(node)?.power.demand.as_ref()?;
    Some(match fencing_obstacle(node, &cx.node.node_facts(now())) {
        Some(why) => format!("{node} to be switched off ({why})"),
        None => format!("{node} to be switched off"),
    })
}

/// Returns the result of a `node fence` that has succeeded.
pub(crate) fn result(cx: &Context, node: &str) -> Option<String> {
    let power = &cx.node.views().nodes.get(node)?.power;
    power
        .is_confirmed_off()
        .then(|| format!("{node} was switched off"))
}

/// Returns the error of a `node fence` that has finished without switching the node off.
pub(crate) fn failure(cx: &Context, node: &str) -> Option<Problem> {
    let why = cx.node.views().nodes.get(node)?.power.failure.as_ref()?;
    let what = format!("{node} was not fenced: {why}");
    Some(Problem::new(
        Exit::No.code(),
        what,
        Step::list_power_devices_of(node),
    ))
}
