//! Sums up the instances of each parent. A group is down only if none of its instances serves.

use super::details::{Condition, GroupDetails};
use super::resources::Resources;
use crate::conditions::Kind;
use crate::node::{Node, Now};
use crate::placement::State;
use crate::views::{Group, Instances, Views, configured_name};
use std::collections::BTreeMap;

/// The state of a group with instances.
#[derive(Clone, Debug)]
pub struct ParentVerdict {
    /// Whether any instance should run.
    pub wanted: bool,
    /// The nodes on which an instance runs without a fault.
    pub online: Vec<String>,
    /// The instances that run with earlier settings.
    pub outdated: Vec<String>,
    /// The instance that is being updated.
    pub updating: Option<String>,
    /// The instance at which the update has halted.
    pub halted_by: Option<String>,
    /// The state as a phrase that follows the group's name.
    pub why: String,
}

/// Returns the instances of `parent`, each with its state.
pub fn instance_states<'a>(node: &'a Node, now: Now, parent: &Group) -> Vec<(&'a Group, State)> {
    let instances = node.views().instances_of(&parent.name);
    let (database, seen) = (
        node.replica().database(),
        node.group_facts(now.at, &parent.name),
    );
    instances
        .filter_map(|one| Some((one, seen.state_of(database, now.clock, &one.name)?)))
        .collect()
}

/// Sums up `parent`, given its [`instance_states`].
pub fn parent_verdict(node: &Node, parent: &Group, states: &[(&Group, State)]) -> ParentVerdict {
    let (mut online, mut outdated, mut updating, mut failed) = (Vec::new(), Vec::new(), None, None);
    let wanted = states
        .iter()
        .filter(|(one, state)| one.wanted && !one.deleting && *state != State::Stopped);
    for (one, state) in wanted.clone() {
        let is_online = matches!(state, State::Online(_));
        let has_fault = is_online && Resources::of(node, one).failures().next().is_some();
        let has_failed = has_fault || one.failed.is_some();
        let is_away = one.held || matches!(state, State::Absent(..) | State::Nowhere);
        let update = one.update;
        online.extend(
            one.node()
                .filter(|_| is_online && !has_fault)
                .map(str::to_owned),
        );
        outdated.extend(update.is_outdated.then(|| one.name.clone()));
        let is_stuck = if is_away { update.has_turn } else { has_failed };
        if !update.is_outdated && (is_stuck || update.has_failed) {
            failed = Some(*one);
        } else if !is_away && (update.has_turn || update.is_outdated && updating.is_none()) {
            updating = Some(one.name.clone());
        }
    }
    online.sort();
    let wanted = wanted.count() > 0 || states.is_empty() && parent.wanted && !parent.deleting;
    let failed = failed.filter(|_| !outdated.is_empty());
    let halted_by = failed.map(|one| one.name.clone());
    let updating = updating.filter(|_| halted_by.is_none());
    let total = states.iter().filter(|(one, _)| !one.deleting).count();
    let mut why = match (online.len(), parent.instances) {
        _ if parent.deleting => "is being deleted".to_owned(),
        _ if !wanted => State::Stopped.to_string(),
        (0, _) => "has no instance online".to_owned(),
        (count, Some(Instances::All)) if total > 1 => {
            format!("is online on {count} of {total} nodes")
        }
        (count, _) if count == total => format!("is online on {}", online.join(", ")),
        (count, _) => format!(
            "is online on {} ({count} of {total} instances)",
            online.join(", ")
        ),
    };
    why.extend(failed.map(|one| halt(node, one)));
    why.extend(updating.iter().map(|name| format!("; updating {name}")));
    if updating.is_some()
        && outdated.len() == 1
        && online.len() > 1
        && !states.iter().any(|(one, _)| one.update.has_turn)
    {
        why += " once the others have settled";
    }
    ParentVerdict {
        wanted,
        online,
        outdated,
        updating,
        halted_by,
        why,
    }
}

/// Returns the clause about an update that has halted at `instance`.
fn halt(node: &Node, instance: &Group) -> String {
    let fault = Resources::of(node, instance).failures().next();
    let fault = fault.map(|one| format!("{}: {}", one.resource, one.reason));
    // Only the journal of its node has the cause of a failure that a restart has followed.
    let host = instance.node().filter(|_| instance.update.has_failed);
    let past = host.map(|host| format!("it has failed; see {} on {host}", crate::Step::events()));
    let cause = instance.failed.clone().or(fault).or(past);
    let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
    format!("; its update has halted at {}{cause}", instance.name)
}

/// Adds the conditions of the parents, given how many instances of each serve clients. An instance
/// needs no failover target while another one serves.
pub(super) fn assess_parents(
    node: &Node,
    now: Now,
    serving: &BTreeMap<&str, usize>,
    conditions: &mut Vec<Condition>,
) {
    let views = node.views();
    let count = |name: &str| serving.get(configured_name(name)).copied().unwrap_or(0);
    conditions.retain(|one| one.kind != Kind::NoFailoverTarget || count(one.subject.name()) < 2);
    let running = views
        .parents
        .values()
        .filter(|one| one.wanted && count(&one.name) > 0);
    conditions.extend(running.filter_map(|parent| stopped_requirement(views, parent)));
    for (name, parent) in &views.parents {
        let found = parent_verdict(node, parent, &instance_states(node, now, parent));
        let has_reserve = count(name) > 1 || views.instances_of(name).count() == 1;
        let state = found.why;
        let details = if !found.wanted {
            continue;
        } else if count(name) == 0 {
            GroupDetails::Down { state }
        } else if let Some(instance) = found.halted_by {
            GroupDetails::UpdateHalted { state, instance }
        } else if !has_reserve && parent.instances == Some(Instances::All) {
            GroupDetails::LastInstance { state }
        } else {
            continue;
        };
        conditions.push(details.about(name));
    }
}

/// Returns a condition if no instance of `parent` could start again, because a group that it needs is
/// stopped. A needed group that has failed has a condition of its own.
fn stopped_requirement(views: &Views, parent: &Group) -> Option<Condition> {
    let mut needed = parent.needs.iter().chain(&parent.restart_with);
    let stopped = needed.find(|name| !views.members_of(name).any(|one| one.wanted))?;
    let requirement = stopped.clone();
    Some(GroupDetails::RequirementStopped { requirement }.about(&parent.name))
}
