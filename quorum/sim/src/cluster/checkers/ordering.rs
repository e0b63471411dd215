//! Checks the order between groups, and their priorities. It does not use the planner's code.

use crate::cluster::World;
use crate::cluster::initial_log::node_name;
use quorum_core::database::{Effect, Transaction, TransactionPayload};
use quorum_core::ids::Position;
use quorum_core::resource::Unit;
use quorum_core::views::{Group, Views};
use std::collections::BTreeSet;

/// What the hosts have really started.
#[derive(Default)]
pub(crate) struct Starts {
    assignments: BTreeSet<(String, Position)>,
    /// The started groups, each with the host and its boot count.
    in_boot: BTreeSet<(String, u8, u64)>,
}

/// Checks that a host starts a group only after the instances that it needs there.
pub(super) fn check_start(world: &mut World, host: u8, boot: u64, unit: &Unit) -> Option<String> {
    let starts = world.checkers.starts.as_mut()?;
    starts
        .assignments
        .insert((unit.group.clone(), unit.assignment));
    starts.in_boot.insert((unit.group.clone(), host, boot));
    let group = world.truth.database.views().groups.get(&unit.group)?;
    let missing = group.needs_here.iter().find(|name| {
        let prefix = format!("{name}@");
        !starts
            .in_boot
            .iter()
            .any(|one| one.0.starts_with(&prefix) && (one.1, one.2) == (host, boot))
    })?;
    Some(format!("{} starts on {host} before {missing}", group.name))
}

/// Checks each assignment and each displacement before it is committed.
pub(super) fn check_record(world: &mut World, transaction: &Transaction) -> Option<String> {
    world.checkers.starts.as_ref()?;
    let TransactionPayload::Change(effects) = &transaction.what else {
        return None;
    };
    let views = world.truth.database.views().clone();
    effects.iter().find_map(|effect| {
        let Effect::Set(key, value) = effect else {
            return None;
        };
        let (name, field) = key.below("groups")?.split_once('/')?;
        let group = views.groups.get(name)?;
        match field {
            "node" if is_live_switch(effects, name) => check_room(&views, group, value.text()?),
            "node" => check_order(world, group).or(check_room(&views, group, value.text()?)),
            "displaced_by" => {
                world.count("displacement");
                check_victim(&views, group, views.groups.get(value.text()?)?)
            }
            _ => None,
        }
    })
}

/// Returns whether the record follows a running guest to its new node, which starts nothing.
fn is_live_switch(effects: &[Effect], group: &str) -> bool {
    let continues = format!("{group}/continues");
    effects.iter().any(
        |effect| matches!(effect, Effect::Set(key, _) if key.below("groups") == Some(&continues)),
    )
}

fn check_order(world: &World, group: &Group) -> Option<String> {
    let (views, starts) = (
        world.truth.database.views(),
        world.checkers.starts.as_ref()?,
    );
    let has_started = |one: &Group| {
        let mut assignment = one.assignment.iter();
        assignment.any(|present| starts.assignments.contains(&(one.name.clone(), present.at)))
    };
    let missing = requirements(group).find(|name| !views.members_of(name).any(has_started))?;
    Some(format!(
        "{} is assigned before {missing} has started",
        group.name
    ))
}

fn check_room(views: &Views, group: &Group, node: &str) -> Option<String> {
    let stays = |other: &Group| other.node() == Some(node) || other.name == group.name;
    (!fits(views, node, stays)).then(|| format!("{} overloads {node}", group.name))
}

fn check_victim(views: &Views, victim: &Group, by: &Group) -> Option<String> {
    let node = victim.node()?;
    let claims = |one: &Group| {
        [one.node(), one.awaits.as_deref(), one.migration_copy_node()].contains(&Some(node))
    };
    let is_justified = by.awaits.as_deref() == Some(node)
        && !victim.held
        && priority(views, victim) < priority(views, by)
        && !fits(views, node, claims);
    (!is_justified).then(|| format!("{} displaces {} without cause", by.name, victim.name))
}

/// Checks that a settled cluster has no restart due, and leaves no group down for a lesser one.
pub(in crate::cluster) fn check_settled(world: &World) -> Option<String> {
    world.owner()?;
    let views = world.truth.database.views();
    let runs = |group: &Group| {
        world
            .hosts
            .values()
            .any(|host| host.monitors.runs(&group.name))
    };
    let mut startable = views.groups.values().filter(|group| {
        group.wanted
            && group.failed.is_none()
            && group.parent().is_none()
            && requirements(group).all(|name| views.members_of(name).any(runs))
    });
    startable.find_map(|group| {
        let name = &group.name;
        if runs(group) {
            let assigned = |one: &Group| one.assignment.as_ref().map(|present| present.at);
            let mut others = group.restart_with.iter().map(|other| &views.groups[other]);
            let newer = others.find(|other| assigned(other) > assigned(group))?;
            return Some(format!("{name} has not restarted after {}", newer.name));
        }
        let node = world
            .host_numbers()
            .into_iter()
            .map(node_name)
            .find(|node| {
                let stays = |other: &Group| {
                    other.name == *name
                        || other.node() == Some(node)
                            && priority(views, other) >= priority(views, group)
                };
                let is_open = views.nodes.get(node).is_some_and(|one| {
                    one.incarnation.is_some() && !one.paused && !one.leaving && !one.evicted
                });
                let has_instance =
                    |needed: &String| views.instance_on(needed, node).is_some_and(runs);
                is_open && group.needs_here.iter().all(has_instance) && fits(views, node, stays)
            })?;
        Some(format!(
            "{name} is down, although {node} has or could make room"
        ))
    })
}

fn requirements(group: &Group) -> impl Iterator<Item = &String> {
    [&group.needs, &group.needs_here, &group.restart_with]
        .into_iter()
        .flatten()
}

fn priority(views: &Views, group: &Group) -> i16 {
    let needs_it = |other: &&Group| requirements(other).any(|name| name == group.configured_name());
    let dependents = views.groups.values().filter(needs_it);
    dependents
        .map(|other| priority(views, other))
        .fold(group.priority, i16::max)
}

/// Returns whether the selected groups fit into the memory of `node`.
fn fits(views: &Views, node: &str, is_selected: impl Fn(&Group) -> bool) -> bool {
    let memory = views.nodes.get(node).map_or(0, |node| node.size.memory);
    let selected = views.groups.values().filter(|group| is_selected(group));
    memory == 0 || selected.map(|group| group.size.memory).sum::<u64>() <= memory
}
