//! Words the stops and starts that the core predicts for a change or a roll.

use super::plan::PlanningState;
use crate::roll::dependents::restarted_by;
use quorum_api::extensible::Fields;
use quorum_api::requests::{Act, Action};
use quorum_core::database::{Database, Effect};
use quorum_core::foreign_guests::is_adopting;
use quorum_core::kinds::TypeFacts;
use quorum_core::roll::Stage;
use quorum_core::views::Group;
use quorum_resources::kinds::vm::recorded_move_obstacle;
use std::collections::BTreeSet;

/// Returns the stops and starts that a change would cause, and remarks on the groups that it would
/// leave down, or on a drained node.
pub(super) fn plan_actions(
    state: &PlanningState<'_>,
    after: &Database,
    effects: Vec<Effect>,
) -> (Vec<Action>, Vec<String>) {
    // The forecast builds its own views. Let it free them before those of `after` are built.
    let forecast = state
        .seen
        .forecast_change(state.database, state.clock, effects);
    let actions = forecast.transitions.into_iter().map(|one| {
        let resource = one.resource.as_deref();
        let mut action = action(&one.group, resource, one.from, one.to, one.why);
        // A group that adopts a guest may have left its last node already.
        let adopts = |group: &Group| action.action == Act::Start && is_adopting(group);
        let group = after.views().groups.get(&one.group);
        let group = group.filter(|_| resource.is_none());
        if let Some(group) = group.filter(|one| action.action == Act::Move || adopts(one)) {
            action.text.extend(describe_guest_move(group));
        }
        if one.is_update {
            action.text += ", one instance at a time";
        }
        action
    });
    let down = forecast.down.iter();
    let down = down.map(|(group, state)| format!("this does not start {group}, which {state}"));
    let undrained = forecast.undrained.iter().map(|(node, groups)| {
        format!(
            "warning: these groups cannot leave {node}, so switching it off would stop them: {}",
            groups.join(", ")
        )
    });
    (actions.collect(), undrained.chain(down).collect())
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
    let is_kept = group.assignment.as_ref().is_some_and(|one| !one.released);
    if group.live_guest().is_none() || !is_kept || group.failed.is_some() {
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
