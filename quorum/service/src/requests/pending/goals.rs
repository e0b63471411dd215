//! Checks whether a change has had its intended effect, and explains why not.

use super::instances;
use crate::base::changes::Goal;
use crate::base::{Context, clock};
use crate::disks::hosting::Hosting;
use crate::power;
use crate::watchdog::requests as watchdog;
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_core::database::{Effect, Transaction};
use quorum_core::followed::{holder, unstored};
use quorum_core::guest::ADOPT;
use quorum_core::ids::Position;
use quorum_core::placement::{Standing, State, Wait};
use quorum_core::update::Record;
use quorum_core::verdict::Resources;
use quorum_core::views::{Group, Subset};
use quorum_core::{Step, advice};

/// Exit code for a change that was applied, but whose group does not run.
const EXIT_GROUP_NOT_RUNNING: u8 = Exit::No.code();

/// Returns what a goal is still waiting for, or `None` if it is reached.
pub(super) fn unmet_condition(cx: &Context, goal: &Goal) -> Option<String> {
    if let Some(parent) = instances::parent_of(cx, goal) {
        return instances::unmet_condition(cx, parent);
    }
    match goal {
        Goal::Settled(group) | Goal::Moved(group, _) => {
            let state = cx.node.state_of(clock(), group)?;
            let view = cx.node.views().groups.get(group)?;
            if let (State::Online(_), Some(how)) = (
                &state,
                quorum_core::verdict::migration_status(&cx.node, view),
            ) && (view.migration.is_some() || view.target.is_some())
            {
                return Some(format!("{group}, which {state}{how}"));
            }
            if let (State::Online(_), Some(to), false) = (&state, &view.target, view.held) {
                return Some(format!("{to} to become ready for {group}"));
            }
            let is_being_adopted = view.guests().any(|one| one.parameters.contains_key(ADOPT));
            if is_being_adopted && matches!(state, State::Online(_)) {
                return Some(format!("the hand-over of {group} to be recorded"));
            }
            let moves = matches!(
                state,
                State::Starting(_)
                    | State::Stopping(_)
                    | State::Waiting(_)
                    | State::LeaseRuns(_)
                    | State::Due(_)
            );
            // Do not wait for a maintenance hold to end: it lasts for days, or until an operator
            // lifts it.
            let moves = moves
                && !matches!(
                    state,
                    State::Waiting(
                        Wait::Hold
                            | Wait::Copy(_)
                            | Wait::ForeignGuest(_)
                            | Wait::MissingGuest(_)
                            | Wait::Stray { .. }
                            | Wait::Requirement(_)
                            | Wait::Displaced(_)
                    )
                );
            // Another node may try to start the group until the cluster's owner marks it as
            // permanently failed. The cluster also retries a failed group after an operator has
            // fixed it.
            let undecided = view.failed.is_none() && !view.held;
            let undecided = undecided
                || Resources::of(&cx.node, view).any(&quorum_core::resource::State::Starting);
            let fails = matches!(state, State::Failed(_) | State::Lacks(..));
            let moves = moves || undecided && fails || view.migration.is_some();
            (moves || view.deleting).then(|| format!("{group}, which {state}"))
        }
        Goal::Watchdog(node) => watchdog::unmet_condition(cx, node),
        Goal::Fenced(node) => power::requests::unfinished(cx, node),
        Goal::Empty(node) => {
            let there = cx.node.views().groups_on(node).next();
            there.map(|group| format!("{} to leave {node}", group.name))
        }
        Goal::Drained(node) => {
            if let Some(first) = cx.node.first_to_leave(clock(), node) {
                return Some(format!("{first} to leave {node}"));
            }
            if let Some(order) = &cx.node.views().cluster.hand_over {
                return Some(format!("the quorum disk to be handed over to {}", order.to));
            }
            // A group that fails immediately on its new node moves back to the drained node.
            // Rebooting the drained node while that is still possible would leave the group down.
            let home = |group: &&Group| group.wanted && group.back.as_deref() == Some(node);
            let mut groups = cx.node.views().groups_in(Subset::Moving);
            let arrives = groups.find(|group| home(group) && group.node() != Some(node))?;
            Some(format!("{} to stay online elsewhere", arrives.name))
        }
        Goal::AllStopped => {
            let views = cx.node.views();
            let mut assigned = views
                .nodes_with_groups()
                .flat_map(|node| views.groups_on(node));
            let runs = assigned.find(|group| !group.held)?;
            Some(format!("{} to stop", runs.name))
        }
    }
}

pub(super) fn goal_result(cx: &Context, goal: &Goal) -> Option<String> {
    if let Some(parent) = instances::parent_of(cx, goal) {
        return Some(instances::goal_result(cx, parent));
    }
    match goal {
        Goal::Settled(group) | Goal::Moved(group, _) => {
            let state = cx.node.state_of(clock(), group)?;
            let view = cx.node.views().groups.get(group)?;
            Some(match unstored(view).next().zip(holder(view)) {
                Some(((_, why), node)) => {
                    format!("{group} {state}; its newest files are only on {node}: {why}")
                }
                None => format!("{group} {state}"),
            })
        }
        Goal::Watchdog(node) => watchdog::goal_result(cx, node),
        Goal::Fenced(node) => power::requests::result(cx, node),
        Goal::Empty(_) | Goal::Drained(_) => None,
        Goal::AllStopped => {
            let groups = cx.node.views().groups.values();
            let held = groups.filter(|group| group.node().is_some() && group.held);
            let held: Vec<&str> = held.map(|group| group.name.as_str()).collect();
            (!held.is_empty()).then(|| {
                format!(
                    "these groups are on hold and were not stopped: {}",
                    held.join(", ")
                )
            })
        }
    }
}

/// Returns whether the warnings attached to a request no longer apply. The only warning for a node
/// drain is about losing quorum, and quorum may have been restored meanwhile.
pub(super) fn are_remarks_stale(cx: &Context, hosting: &Hosting, goal: &Goal) -> bool {
    matches!(goal, Goal::Drained(node) if hosting.votes(cx).quorum_loss_without(node).is_none())
}

/// Returns an error if groups remain on a node that was drained for a reboot.
fn remaining_groups_error(cx: &Context, node: &str) -> Option<Problem> {
    let stays = cx.node.views().groups_left_on(node);
    let stays: Vec<&str> = stays.map(|group| group.name.as_str()).collect();
    let first = stays.first()?;
    let guests = stays.iter().filter_map(|name| {
        let how =
            quorum_core::verdict::migration_status(&cx.node, cx.node.views().groups.get(*name)?)?;
        Some(format!("{name} is still on {node}{how}"))
    });
    let guests: Vec<String> = guests.collect();
    let what = if guests.len() == stays.len() {
        guests.join("; ")
    } else {
        let all = format!(
            "these groups cannot run elsewhere and are still on {node}: {}",
            stays.join(", ")
        );
        [vec![all], guests].concat().join("; ")
    };
    let next = advice!(
        "{}; rebooting {node} will stop these groups until it is back",
        Step::why(first)
    );
    Some(Problem::new(EXIT_GROUP_NOT_RUNNING, what, next))
}

/// Returns an error if a drained node must stay on because the other nodes need its quorum
/// disk.
fn quorum_dependency_error(cx: &Context, hosting: &Hosting, node: &str) -> Option<Problem> {
    let lack = hosting.quorum_loss_without(cx, node)?;
    let what = format!(
        "{node} runs no group, but switching it off would stop every group: there is {lack}"
    );
    let next = match &lack.unreached_by {
        Some(other) => {
            format!("leave {node} on until {other} can take over; for the cause: qctl status")
        }
        None => format!("leave {node} on until every quorum disk responds: qctl cluster disk list"),
    };
    Some(Problem::new(EXIT_GROUP_NOT_RUNNING, what, next))
}

/// Returns an error if a group that should be running is not running, or runs on a different node
/// than requested. `at` is the change's log position. `known` is the local replica's position at
/// the time of the request.
pub(super) fn missed_goal_error(
    cx: &Context,
    hosting: &Hosting,
    goal: &Goal,
    known: Position,
    at: Position,
) -> Option<Problem> {
    if let Some(parent) = instances::parent_of(cx, goal) {
        return instances::missed_goal_error(cx, parent);
    }
    let (group, to) = match goal {
        Goal::Settled(group) => (group, None),
        Goal::Moved(group, to) => {
            let records = cx.node.replica().records_after(known);
            let change = || records?.find(|record| record.position() == at);
            let chosen = || move_target(change()?.transaction(), group).map(str::to_owned);
            (group, to.clone().or_else(chosen))
        }
        Goal::Drained(node) => {
            return remaining_groups_error(cx, node)
                .or_else(|| quorum_dependency_error(cx, hosting, node));
        }
        Goal::Watchdog(node) => return watchdog::missed_goal_error(cx, node),
        Goal::Empty(node) => return quorum_dependency_error(cx, hosting, node),
        Goal::Fenced(node) => return power::requests::failure(cx, node),
        Goal::AllStopped => return None,
    };
    let standing = cx.node.standing_of(clock(), group);
    let view = cx.node.views().groups.get(group);
    let (Some(standing), Some(view)) = (standing, view) else {
        let what = format!("{group} was deleted in the meantime");
        return to.map(|_| Problem::new(EXIT_GROUP_NOT_RUNNING, what, Step::list_groups()));
    };
    let state = &standing.state;
    if let (State::Online(_) | State::Stopped, Some(to)) = (state, to)
        && *state != State::Online(to.clone())
    {
        let why = diversion_reason(cx, group, &to, &standing, at);
        let what = format!("{group} {state}; it is not on {to}: {why}");
        let next = advice!(
            "{}   (shows the cause), then repeat the command",
            Step::why(group)
        );
        return Some(Problem::new(EXIT_GROUP_NOT_RUNNING, what, next));
    }
    if let State::Online(_) = state {
        let fault = Resources::of(&cx.node, view).failures().next()?;
        let resource = &fault.resource;
        let next = advice!("fix that, then: {}", Step::clear_resource(group, resource));
        return Some(Problem::new(
            EXIT_GROUP_NOT_RUNNING,
            format!("{group}: {fault}"),
            next,
        ));
    }
    (view.wanted && *state != State::Stopped).then(|| {
        let next = if *state == State::Waiting(Wait::Hold) {
            Step::unhold_cluster().into()
        } else if let State::Waiting(Wait::Copy(_)) = state {
            advice!(
                "bring that copy back online, or accept data loss: {}",
                Step::start_group_from(group, "NODE")
            )
        } else if let State::Waiting(Wait::ForeignGuest(node)) = state {
            advice!(
                "shut down that guest with virsh on {node}, or keep it: {}",
                Step::adopt_guest(group)
            )
        } else if let State::Waiting(Wait::Stray { resource, node, .. }) = state {
            advice!(
                "stop it on {node}, or if its agent sees other nodes: {}",
                Step::set_resource(group, resource, "strays=ignore")
            )
        } else if let State::Waiting(Wait::MissingGuest(node)) = state {
            advice!(
                "if that guest runs nowhere: {}",
                Step::release_group_confirmed(group, node)
            )
        } else if let State::Waiting(Wait::Requirement(needed)) = state {
            advice!(
                "{}   ({group} then starts automatically)",
                Step::start_group(needed)
            )
        } else if let State::Waiting(Wait::Displaced(_)) = state {
            advice!(
                "free room on a node, or raise its priority: {}",
                Step::set_group(group, "priority=N")
            )
        } else if let State::Lacks(..) = state {
            advice!(
                "{}   (the group restarts when the missing dependency is back)",
                Step::why(group)
            )
        } else {
            advice!(
                "{}   (shows the cause). After fixing it: {}",
                Step::why(group),
                Step::start_group(group)
            )
        };
        Problem::new(EXIT_GROUP_NOT_RUNNING, format!("{group} {state}"), next)
    })
}

/// Explains why the group is not on its target node, which was set by the change at position `at`.
fn diversion_reason(
    cx: &Context,
    group: &str,
    to: &str,
    standing: &Standing,
    at: Position,
) -> String {
    let above = format!("groups/{group}");
    let records = cx.node.replica().records_after(at).into_iter().flatten();
    let mut changes = records.map(Record::transaction);
    let turn = changes.find(|change| moves_elsewhere(change, &above, to));
    if let Some(turn) = turn.filter(|turn| turn.request.is_some()) {
        let what = match move_target(turn, group) {
            Some(node) => format!("{} has since moved it to {node}", turn.who),
            None => format!("{} has since stopped it", turn.who),
        };
        let reason = Some(&turn.reason).filter(|reason| !reason.is_empty());
        return reason.map_or(what.clone(), |reason| format!("{what} ({reason})"));
    }
    let mut obstacles = standing.obstacles.iter();
    if let Some((node, why)) = obstacles.find(|(node, _)| node == to) {
        return format!("{node} {why}");
    }
    let reason = turn.map(|turn| turn.reason.clone());
    reason.unwrap_or_else(|| "the reason is no longer in the log".to_owned())
}

/// Returns the node to which this change moves the group. A group stored on the quorum disk moves
/// with the disk's ownership.
fn move_target<'a>(change: &'a Transaction, group: &str) -> Option<&'a str> {
    let target = format!("groups/{group}/target");
    change.effects().iter().find_map(|effect| match effect {
        Effect::Set(key, node) if [target.as_str(), "cluster/disk_to"].contains(&key.as_str()) => {
            node.text()
        }
        Effect::Set(..) | Effect::Delete(_) => None,
    })
}

/// Returns whether this change moves a group to a node other than `to`. `above` is the group's key
/// prefix.
fn moves_elsewhere(change: &Transaction, above: &str, to: &str) -> bool {
    let effects = change.effects().iter();
    let mut about = effects.filter_map(|effect| match effect {
        Effect::Set(key, value) => Some((key.below(above)?, value.text())),
        Effect::Delete(key) => Some((key.below(above)?, None)),
    });
    let leads = |(field, _): &(&str, _)| ["node", "released", "target"].contains(field);
    about.clone().any(|one| leads(&one)) && !about.any(|one| one == ("node", Some(to)))
}
