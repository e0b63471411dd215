//! The groups and resources that a change would stop and start.
//!
//! The planner's forecast says where groups would run. If a group stays on its node, that node's
//! rules decide which resources restart. A resource restarts if its type or parameters change, and
//! so does everything that depends on it.

use super::plan::PlanningState;
use crate::roll::dependents::restarted_by;
use quorum_api::extensible::Fields;
use quorum_api::requests::{Act, Action};
use quorum_core::database::{Database, Effect};
use quorum_core::foreign_guests::is_adopting;
use quorum_core::guest::restarts;
use quorum_core::kinds::TypeFacts;
use quorum_core::placement::{Votes, WhatIf};
use quorum_core::roll::Stage;
use quorum_core::views::{Group, Resource};
use quorum_resources::kinds::vm::recorded_move_obstacle;
use std::collections::BTreeSet;

/// Returns the stops and starts that a change would cause. Also returns a message for each changed
/// group that should run but could not.
pub(super) fn plan_actions(
    outlook: &PlanningState<'_>,
    after: &Database,
    effects: Vec<Effect>,
) -> (Vec<Action>, Vec<String>) {
    let PlanningState {
        database,
        seen,
        clock,
    } = outlook;
    let touched = effects.iter().filter_map(|effect| {
        let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
        Some(key.below("groups")?.split('/').next()?.to_owned())
    });
    let touched: BTreeSet<String> = touched.collect();
    // The forecast builds its own views. Let it free them before those of `after` are built.
    let fates = seen
        .forecast(
            &Votes::default(),
            database,
            *clock,
            &WhatIf::Change(effects),
        )
        .fates;
    let members = touched
        .iter()
        .flat_map(|name| after.views().members_of(name));
    let mut touched: BTreeSet<String> = members.map(|one| one.name.clone()).collect();
    let (mut actions, mut remarks) = (Vec::new(), Vec::new());
    let groups = &after.views().groups;
    for fate in fates {
        touched.remove(&fate.group);
        let is_wanted = groups.get(&fate.group).is_some_and(should_run);
        let why = fate
            .why
            .filter(|_| is_wanted && !after.views().cluster.stopped);
        let mut action = action(&fate.group, None, fate.from, fate.to, why);
        // A group that adopts a guest may have left its last node already.
        let adopts = |group: &Group| action.action == Act::Start && is_adopting(group);
        let group = groups.get(&fate.group);
        if let Some(group) = group.filter(|one| action.action == Act::Move || adopts(one)) {
            action.text.extend(describe_guest_move(group));
        }
        actions.push(action);
    }
    for group in touched.iter().filter_map(|name| groups.get(name)) {
        let before = database.views().groups.get(&group.name);
        match before.and_then(|before| Some((before, runs_on(before)?))) {
            Some((_, node)) if runs_on(group).is_none() => {
                let node = Some(node.to_owned());
                actions.push(action(&group.name, None, node.clone(), node, None));
            }
            Some((_, node)) if group.update.is_outdated && !group.held => {
                let node = Some(node.to_owned());
                let mut restart = action(&group.name, None, node.clone(), node, None);
                restart.text += ", one instance at a time";
                actions.push(restart);
            }
            Some((before, node)) => actions.extend(plan_resource_actions(before, group, node)),
            None if should_run(group) => {
                let state = seen.state_of(after, *clock, &group.name);
                remarks.extend(
                    state.map(|state| format!("{} will not start: it {state}", group.name)),
                );
            }
            None => {}
        }
    }
    actions.sort_by(|one, other| one.group.cmp(&other.group));
    (actions, remarks)
}

/// Returns the moves that the roll in `after` would cause, and remarks on its order and its faults.
pub(super) fn plan_roll(state: &PlanningState<'_>, after: &Database) -> (Vec<Action>, Vec<String>) {
    let seen = &state.seen;
    let forecast = seen.forecast_roll(after, state.clock);
    let obstacles = BTreeSet::from_iter(forecast.moves.iter().filter_map(|one| {
        let group = after
            .views()
            .groups
            .get(&one.group)
            .filter(|_| one.to.is_some())?;
        let why = recorded_move_obstacle(group.live_guest()?)?;
        Some(format!(
            "{} cannot move live now, because {why}",
            group.name
        ))
    }));
    let mut actions = Vec::new();
    for turn in forecast.moves.chunk_by(|one, next| one.from == next.from) {
        let moves = turn.iter().cloned();
        actions.extend(moves.map(|one| action(&one.group, None, Some(one.from), one.to, None)));
        for (group, cause) in restarted_by(after.views(), turn) {
            let node = group.node().map(str::to_owned);
            let mut restart = action(&group.name, None, node.clone(), node, None);
            restart.text += &format!(", each time that {cause} has started");
            actions.push(restart);
        }
    }
    let turns = seen.roll_progress(after, state.clock).into_iter();
    let order = Vec::from_iter(
        turns
            .filter(|one| one.turn.stage < Stage::Done)
            .map(|one| one.node),
    );
    let mut remarks = vec![format!("the order of the nodes is {}", order.join(", "))];
    let fails_back = after
        .views()
        .open_roll()
        .is_some_and(|roll| roll.spec.failback);
    remarks.extend(fails_back.then(|| "groups go back after their node's turn".to_owned()));
    remarks.extend(forecast.faults.iter().map(|fault| match fault.id() {
        Some(_) => format!("--yes accepts that {fault}"),
        None => format!("the roll would wait, because {fault}"),
    }));
    remarks.extend(obstacles);
    (actions, remarks)
}

/// Describes how a move affects a group with a guest.
fn describe_guest_move(group: &Group) -> Option<String> {
    let wanted = || group.resources.values().filter(|one| one.wanted);
    let guest = wanted().find(|one| TypeFacts::of(&one.kind).is_guest())?;
    if is_adopting(group) {
        return Some(", where its guest keeps running".to_owned());
    }
    if group.live_guest().is_none() || runs_on(group).is_none() {
        return Some(": its guest shuts down, then boots on the new node".to_owned());
    }
    if let Some(why) = recorded_move_obstacle(guest) {
        return Some(format!(", but that would fail now, because {why}"));
    }
    let others = wanted().filter(|one| one.name != guest.name);
    let others: Vec<&str> = others.map(|one| one.name.as_str()).collect();
    if others.is_empty() {
        return Some(", live".to_owned());
    }
    Some(format!(
        ", live; these resources are stopped during the migration: {}",
        others.join(", ")
    ))
}

const fn should_run(group: &Group) -> bool {
    group.wanted && !group.deleting
}

fn runs_on(group: &Group) -> Option<&str> {
    let present = group.assignment.as_ref();
    let present = present.filter(|present| !present.released && group.failed.is_none());
    present.map(|present| present.node.as_str())
}

fn plan_resource_actions(before: &Group, after: &Group, node: &str) -> Vec<Action> {
    let (ran, runs) = (running_resources(before), running_resources(after));
    let is_same = |one: &Resource| {
        let known = before.resources.get(&one.name);
        known.is_some_and(|known| {
            known.kind == one.kind
                && !restarts(
                    &one.kind,
                    &known.effective_parameters(),
                    &one.effective_parameters(),
                )
        })
    };
    let continues = matching_with_dependencies(after, |one| {
        let name = one.name.as_str();
        ran.contains(name) && runs.contains(name) && is_same(one)
    });
    let changed = ran.union(&runs).filter(|name| !continues.contains(*name));
    let changed = changed.map(|name| {
        let on = |all: &BTreeSet<&str>| all.contains(name).then(|| node.to_owned());
        action(&after.name, Some(name), on(&ran), on(&runs), None)
    });
    changed.collect()
}

/// The resources that run when their group does.
pub(super) fn running_resources(group: &Group) -> BTreeSet<&str> {
    matching_with_dependencies(group, |one| one.wanted)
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

fn action(
    group: &str,
    resource: Option<&str>,
    from: Option<String>,
    to: Option<String>,
    why: Option<String>,
) -> Action {
    let name = resource.map_or_else(|| group.to_owned(), |name| format!("{group}.{name}"));
    let (action, text) = match (&from, &to) {
        (Some(from), Some(to)) if from == to => (Act::Restart, format!("{name} restarts on {to}")),
        (Some(from), Some(to)) => (Act::Move, format!("{name} moves from {from} to {to}")),
        (None, Some(to)) => (Act::Start, format!("{name} starts on {to}")),
        (from, None) => {
            let from = from.as_deref().unwrap_or_default();
            let why = why.as_ref().map(|why| format!(", and then {why}"));
            let text = format!("{name} stops on {from}{}", why.unwrap_or_default());
            (Act::Stop, text)
        }
    };
    Action::from(Fields::<Action> {
        action,
        group: group.to_owned(),
        resource: resource.map(str::to_owned),
        from,
        to,
        why,
        text,
    })
}
