//! The log entries of power fencing.

use super::{Demand, Device, SentOff, TestResult};
use crate::ids::{NodeNumber, Position};
use crate::views::{Edit, Node, Views, key, one_line};
use quorum_advice::Step;
use std::collections::BTreeSet;

/// A node that is switched off twice within this many milliseconds is left off.
const REPEAT_WINDOW_MS: u64 = 60 * 60 * 1000;
/// Maximum number of identifiers in each of a node's lists. Removed devices stay on record, so
/// that adding one again does not replace a test.
const IDS_MAX: usize = 64;

/// A change to one node's fencing state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Record {
    /// Opens a request at this position, with its first `off`.
    Open(Position, Option<SentOff>),
    /// Announces a further `off` under the open request.
    Send(SentOff),
    /// All devices of the method with this index report "off".
    Confirm {
        method: usize,
        /// When the owner switched them, or `None` if it only asked for their status.
        switched_ms: Option<u64>,
    },
    /// `on` has been sent, with this error if it failed.
    SentOn(Option<String>),
    /// These devices reported "off" while the node was running.
    Distrust(Vec<Device>),
    /// The `off` through this method may have hit another machine, and is to be undone.
    Misfire {
        method: usize,
        /// The nodes whose own devices may be swapped with it.
        victims: BTreeSet<NodeNumber>,
        why: Misfire,
    },
    /// The `off` through this method is no longer followed.
    Withdraw { method: usize, sends_on: bool },
    /// The method under test has failed for this reason.
    FailTest(usize, String),
    /// The operator's demand has failed for this reason.
    Fail(String),
    /// Closes the request.
    Close,
}

/// The sign that an `off` has hit another machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Misfire {
    /// The devices report "off", and the node is running.
    TargetRuns,
    /// Another node has vanished, and no test speaks for the method.
    OtherVanished,
}

impl Record {
    /// Adds the record's effects to `edit`, and returns the reason for the log.
    pub(crate) fn write(&self, edit: &mut Edit<'_>, views: &Views, node: &Node) -> String {
        let name = &node.name;
        let field = |field| key(&["nodes", name, field]);
        match self {
            Self::Open(position, sent) => {
                if let Some(sent) = sent {
                    add_sent(edit, node, sent);
                    if matches!(node.power.demand, Some(Demand::Test { .. })) {
                        edit.set(field("off_for_test"), true);
                    }
                }
                edit.set(field("off"), position.to_string());
                format!("{name} is being fenced, and gets no lease")
            }
            Self::Send(sent) => {
                add_sent(edit, node, sent);
                format!("another \"off\" is sent for {name}")
            }
            Self::Confirm {
                method,
                switched_ms,
            } => confirm(edit, node, *method, *switched_ms),
            Self::SentOn(error) => {
                edit.delete(field("off_then_on"));
                match error {
                    None if !node.power.is_confirmed_off() => {
                        format!("the \"off\" for {name} was undone with \"on\"")
                    }
                    Some(why) if !node.power.is_confirmed_off() => {
                        format!("a power device of {name} must be switched on by hand: {why}")
                    }
                    None => format!("{name} was switched on again"),
                    Some(why) => format!("{name} must be switched on by hand: {why}"),
                }
            }
            Self::Distrust(devices) => {
                Self::distrust(edit, node, devices);
                Self::distrust_reason(name, devices)
            }
            Self::Misfire {
                method,
                victims,
                why,
            } => misfire(edit, views, node, *method, victims, *why),
            Self::Withdraw { method, sends_on } => {
                resolve(edit, node, *method, *sends_on);
                let label = node.power.methods[*method].label();
                format!("{label} has not confirmed its \"off\" for {name}")
            }
            Self::FailTest(method, why) => {
                set_result(edit, node, *method, TestResult::Failed);
                fail(edit, name, why)
            }
            Self::Fail(why) => fail(edit, name, why),
            Self::Close => {
                for name in [
                    "off",
                    "off_confirmed",
                    "off_by_hand",
                    "off_then_on",
                    "off_sent",
                    "off_for_test",
                ] {
                    edit.delete(field(name));
                }
                format!("the fencing request for {name} is closed")
            }
        }
    }

    /// Removes an operator's demand and the outcome of the previous one.
    pub(crate) fn clear_demand(edit: &mut Edit<'_>, node: &str) {
        for field in ["off_demand", "off_test", "off_failure"] {
            edit.delete(key(&["nodes", node, field]));
        }
    }

    /// Makes the reports of these devices count for nothing until a test has passed.
    pub(crate) fn distrust<'a>(
        edit: &mut Edit<'_>,
        node: &Node,
        devices: impl IntoIterator<Item = &'a Device>,
    ) {
        let old = &node.power.distrusted;
        let mut new = BTreeSet::from_iter(devices.into_iter().flat_map(Device::target_ids));
        new.retain(|id| !old.contains(id));
        if !new.is_empty() {
            set_list(edit, node, "power_distrusted", new.iter().chain(old));
        }
    }

    pub(crate) fn distrust_reason(node: &str, devices: &[Device]) -> String {
        let devices = Vec::from_iter(devices.iter().map(Device::label)).join(" and ");
        format!(
            "{devices} reported \"off\" while {node} was running. Check its address and wiring, \
             switch it on, then run: {}",
            Step::test_fencing(node)
        )
    }
}

fn set_list(
    edit: &mut Edit<'_>,
    node: &Node,
    field: &str,
    entries: impl Iterator<Item = impl ToString>,
) {
    let key = key(&["nodes", &node.name, field]);
    let entries = Vec::from_iter(entries.take(IDS_MAX).map(|one| one.to_string()));
    if entries.is_empty() {
        edit.delete(key);
    } else {
        edit.set(key, entries);
    }
}

fn add_sent(edit: &mut Edit<'_>, node: &Node, sent: &SentOff) {
    let others = node
        .power
        .sent
        .iter()
        .filter(|one| one.method != sent.method);
    set_list(edit, node, "off_sent", [sent].into_iter().chain(others));
}

/// Removes the record of the `off` through this method.
fn resolve(edit: &mut Edit<'_>, node: &Node, index: usize, sends_on: bool) {
    let id = node.power.methods[index].id();
    set_list(
        edit,
        node,
        "off_sent",
        node.power.sent.iter().filter(|one| one.method != id),
    );
    if sends_on {
        let number = i64::try_from(index + 1).unwrap_or(1);
        edit.set(key(&["nodes", &node.name, "off_then_on"]), number);
    }
}

fn set_result(edit: &mut Edit<'_>, node: &Node, index: usize, result: TestResult) {
    let id = node.power.methods[index].id();
    for (listed, field, old) in [
        (TestResult::Passed, "power_passed", &node.power.passed),
        (TestResult::Failed, "power_failed", &node.power.failed),
    ] {
        let own = (result == listed).then_some(&id).into_iter();
        set_list(
            edit,
            node,
            field,
            own.chain(old.iter().filter(|one| **one != id)),
        );
    }
}

fn fail(edit: &mut Edit<'_>, node: &str, why: &str) -> String {
    Record::clear_demand(edit, node);
    edit.set(key(&["nodes", node, "off_failure"]), one_line(why));
    format!("{node} was not fenced: {why}")
}

fn misfire(
    edit: &mut Edit<'_>,
    views: &Views,
    node: &Node,
    index: usize,
    victims: &BTreeSet<NodeNumber>,
    why: Misfire,
) -> String {
    let (name, method) = (&node.name, &node.power.methods[index]);
    Record::distrust(edit, node, &method.devices);
    set_result(edit, node, index, TestResult::Failed);
    resolve(edit, node, index, true);
    // If this method had passed, the wiring has changed, and the victims' tests are outdated too.
    let is_rewired = node.power.test_result(method) == TestResult::Passed;
    let victims = views
        .nodes
        .values()
        .filter(|one| victims.contains(&one.number));
    for victim in victims.clone() {
        let methods = victim.power.methods.iter();
        let doubtful =
            methods.filter(|one| is_rewired || victim.power.test_result(one) != TestResult::Passed);
        Record::distrust(edit, victim, doubtful.flat_map(|one| &one.devices));
    }
    let sign = match (victims.map(|one| &one.name).next(), why) {
        (Some(victim), Misfire::TargetRuns) => format!("switched {victim} off instead of {name}"),
        (None, Misfire::TargetRuns) => format!("reported \"off\" while {name} was running"),
        (victim, Misfire::OtherVanished) => {
            let victim = victim.map_or("another node", String::as_str);
            format!("may have switched {victim} off instead of {name}")
        }
    };
    let label = method.label();
    let reason = format!(
        "{label} {sign}. Check its address and wiring, then run: {}",
        Step::test_fencing(name)
    );
    // A test uses a distrusted method too, so the next owner would repeat it.
    if matches!(node.power.demand, Some(Demand::Test { .. })) {
        return fail(edit, name, &reason);
    }
    reason
}

fn confirm(edit: &mut Edit<'_>, node: &Node, index: usize, switched_ms: Option<u64>) -> String {
    let (name, power) = (&node.name, &node.power);
    let field = |field| key(&["nodes", name, field]);
    let method = &power.methods[index];
    edit.set(field("off_confirmed"), "device");
    Record::clear_demand(edit, name);
    let reason = format!("{name} is off, according to {}", method.label());
    let Some(now_ms) = switched_ms else {
        edit.delete(field("off_sent"));
        return reason;
    };
    let has_passed = power.demand == Some(Demand::Test { method: index });
    if has_passed {
        set_result(edit, node, index, TestResult::Passed);
        let own = Vec::from_iter(method.devices.iter().flat_map(Device::target_ids));
        let others = power.distrusted.iter().filter(|id| !own.contains(id));
        set_list(edit, node, "power_distrusted", others);
    }
    let is_test = has_passed || power.is_test_request;
    if !is_test {
        edit.set(field("off_ms"), i64::try_from(now_ms).unwrap_or(i64::MAX));
    }
    let is_recent = |at_ms: u64| at_ms.abs_diff(now_ms) < REPEAT_WINDOW_MS;
    let stays_off = if power.stays_off {
        "it stays off (then=off)"
    } else if !is_test && power.switched_off_ms.is_some_and(is_recent) {
        "it stays off, because it was fenced twice within an hour"
    } else {
        resolve(edit, node, index, true);
        return reason;
    };
    edit.delete(field("off_sent"));
    format!("{reason}; {stays_off}")
}
