//! Predicts what a change stops and starts.
//!
//! The planner's forecast says where groups would run. If a group keeps its assignment, its node's
//! rules decide which resources restart: those whose type or parameters change, and everything that
//! depends on them. A failed resource starts if the change mends it. Every start is assumed to
//! succeed.

use super::agenda::Scope;
use super::forecast::{WhatIf, simulate};
use super::{Clock, Facts, State, Votes};
use crate::database::{Database, Effect};
use crate::guest::restarts;
use crate::views::{Group, Node, Resource, Views};
use std::collections::BTreeSet;

/// The predicted result of a change.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ChangeForecast {
    /// What would stop or start, sorted by group.
    pub transitions: Vec<Transition>,
    /// The changed groups that should run but would remain down, each with its state.
    pub down: Vec<(String, State)>,
    /// The nodes that the change drains, each with the groups that could not leave it.
    pub undrained: Vec<(String, Vec<String>)>,
}

/// A stop, a start or both, of a group or of one resource.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transition {
    /// The group.
    pub group: String,
    /// The resource, if the rest of the group keeps running.
    pub resource: Option<String>,
    /// The node on which it stops.
    pub from: Option<String>,
    /// The node on which it starts.
    pub to: Option<String>,
    /// Why it would not run although it should, as a phrase that follows its name.
    pub why: Option<String>,
    /// Whether this is an instance's turn in an update.
    pub is_update: bool,
}

impl Facts {
    /// Predicts what would happen if `effects` were written.
    #[must_use]
    pub fn forecast_change(
        &self,
        database: &Database,
        clock: Clock,
        effects: Vec<Effect>,
    ) -> ChangeForecast {
        let changed = effects.iter().filter_map(|effect| {
            let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
            Some(key.below("groups")?.split('/').next()?.to_owned())
        });
        let changed: BTreeSet<String> = changed.collect();
        let (votes, what) = (Votes::default(), WhatIf::Change(effects));
        let (forecast, settled, seen) = simulate(&votes, database, self, clock, &what, Scope::All)
            .expect("only a failure loses the quorum");
        let (before, after) = (database.views(), settled.views());
        let changed = changed.iter().flat_map(|name| after.members_of(name));
        let changed: BTreeSet<&String> = changed.map(|group| &group.name).collect();
        let should_run = |name: &str| {
            let group = after.groups.get(name);
            group.is_some_and(|group| group.wanted && !group.deleting)
        };

        let moved = BTreeSet::from_iter(forecast.fates.iter().map(|fate| fate.group.clone()));
        let fates = forecast.fates.into_iter().map(|fate| Transition {
            why: (fate.why).filter(|_| should_run(&fate.group) && !after.cluster.stopped),
            group: fate.group,
            from: fate.from,
            to: fate.to,
            ..Transition::default()
        });
        let mut transitions = Vec::from_iter(fates);
        let others = before.groups.values();
        for old in others.filter(|group| !moved.contains(&group.name)) {
            let (new, is_changed) = (after.groups.get(&old.name), changed.contains(&old.name));
            if old.node().is_some_and(|node| self.is_member(node)) {
                let report = self.groups.get(&old.name);
                let failed =
                    |name: &str| report.is_some_and(|one| one.failed_resources.contains(name));
                transitions.extend(transitions_in_place(old, new, is_changed, failed));
            }
        }
        transitions.sort_by(|one, other| one.group.cmp(&other.group));

        let down = changed.into_iter().filter(|name| {
            let is_placed = after.groups.get(*name).and_then(placed_on).is_some();
            should_run(name) && !is_placed && !moved.contains(*name)
        });
        let down =
            down.filter_map(|name| Some((name.clone(), seen.state_of(&settled, clock, name)?)));
        ChangeForecast {
            transitions,
            down: down.collect(),
            undrained: undrained_nodes(before, after),
        }
    }

    /// Forgets each failure that the change makes its node forget.
    pub(super) fn forget_mended_failures(&mut self, before: &Views, after: &Views) {
        for (group, report) in &mut self.groups {
            let failed = report.failed.as_ref().and_then(|one| one.resource.as_ref());
            let groups = [before, after].map(|views| views.groups.get(group));
            if failed.is_some_and(|failed| mends(groups, failed)) {
                report.failed = None;
            }
        }
    }
}

/// Returns whether a change of the group ends the failure of a resource. Its node tries it again if
/// it was changed or cleared, and a removed or stopped one no longer counts.
fn mends(before_and_after: [Option<&Group>; 2], resource: &str) -> bool {
    let [before, after] = before_and_after.map(|group| {
        let one = group?.resources.get(resource)?;
        Some((
            &one.kind,
            one.effective_parameters(),
            one.cleared,
            one.wanted,
        ))
    });
    before != after
}

impl Views {
    /// Returns the groups that keep a drained node from being switched off.
    pub fn groups_left_on<'a>(&'a self, node: &str) -> impl Iterator<Item = &'a Group> + use<'a> {
        self.groups_on(node).filter(|group| {
            let stays = group.assignment.as_ref().is_some_and(|one| !one.released);
            stays && (group.wanted || group.held) && !group.keeps_running
        })
    }
}

impl Group {
    /// Returns the resources that run when the group does.
    #[must_use]
    pub fn running_resources(&self) -> BTreeSet<&str> {
        matching_with_dependencies(self, |one| one.wanted)
    }
}

fn undrained_nodes(before: &Views, after: &Views) -> Vec<(String, Vec<String>)> {
    let is_drained = |node: &Node| node.paused && !node.keeps;
    let was_drained = |node: &Node| {
        let mut known = before.nodes.values();
        known.any(|old| old.number == node.number && is_drained(old))
    };
    let nodes = after.nodes.values();
    let drained = nodes.filter(|node| is_drained(node) && !was_drained(node));
    let left = drained.map(|node| {
        let groups = after.groups_left_on(&node.name).map(|one| one.name.clone());
        (node.name.clone(), Vec::from_iter(groups))
    });
    left.filter(|(_, groups)| !groups.is_empty()).collect()
}

/// Returns the node that is to run the group.
fn placed_on(group: &Group) -> Option<&str> {
    let present = group.assignment.as_ref()?;
    (!present.released && group.failed.is_none()).then_some(&present.node)
}

/// Returns what happens to an assigned group that neither begins nor ceases to run on a node.
fn transitions_in_place(
    old: &Group,
    new: Option<&Group>,
    is_changed: bool,
    has_failed: impl Fn(&str) -> bool,
) -> Vec<Transition> {
    let whole = |from: Option<&str>, to: Option<&str>| Transition {
        group: old.name.clone(),
        from: from.map(str::to_owned),
        to: to.map(str::to_owned),
        ..Transition::default()
    };
    let assigned_at = |group: &Group| group.assignment.as_ref().map(|one| one.at);
    let is_reassigned = assigned_at(old) != new.and_then(assigned_at);
    match new.zip(new.and_then(placed_on)) {
        Some((new, node)) if is_reassigned => vec![Transition {
            is_update: old.update.copied != new.update.copied,
            ..whole(Some(node), Some(node))
        }],
        Some((new, node)) if is_changed => resource_transitions(old, new, node, has_failed),
        // Parts of a failed group, such as its file system, are still online.
        None if is_reassigned && old.failed.is_some() => vec![whole(old.node(), None)],
        Some(_) | None => Vec::new(),
    }
}

fn resource_transitions(
    before: &Group,
    after: &Group,
    node: &str,
    has_failed: impl Fn(&str) -> bool,
) -> Vec<Transition> {
    let stays_failed = |name: &str| has_failed(name) && !mends([Some(before), Some(after)], name);
    let ran = matching_with_dependencies(before, |one| one.wanted && !has_failed(&one.name));
    let runs = matching_with_dependencies(after, |one| one.wanted && !stays_failed(&one.name));
    let is_same = |one: &Resource| {
        before.resources.get(&one.name).is_some_and(|known| {
            let (old, new) = (known.effective_parameters(), one.effective_parameters());
            known.kind == one.kind && !restarts(&one.kind, &old, &new)
        })
    };
    let continues = matching_with_dependencies(after, |one| {
        let name = one.name.as_str();
        ran.contains(name) && runs.contains(name) && is_same(one)
    });
    let changed = ran.union(&runs).filter(|name| !continues.contains(*name));
    let changed = changed.map(|name| {
        let on = |all: &BTreeSet<&str>| all.contains(name).then(|| node.to_owned());
        Transition {
            group: after.name.clone(),
            resource: Some((*name).to_owned()),
            from: on(&ran),
            to: on(&runs),
            ..Transition::default()
        }
    });
    changed.collect()
}

/// Returns each resource for which `holds` is true of both the resource and all its dependencies.
fn matching_with_dependencies(group: &Group, holds: impl Fn(&Resource) -> bool) -> BTreeSet<&str> {
    let mut left: Vec<&Resource> = group.resources.values().filter(|one| holds(one)).collect();
    loop {
        let names: BTreeSet<&str> = left.iter().map(|one| one.name.as_str()).collect();
        left.retain(|one| one.needs.iter().all(|need| names.contains(need.as_str())));
        if left.len() == names.len() {
            return names;
        }
    }
}
