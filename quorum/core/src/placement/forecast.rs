//! What-if forecasts, made by running the real planner on the current state until nothing changes.

use super::agenda::Scope;
use super::board::Board;
use super::frontier::Frontier;
use super::what_if::{
    groups_stopped_by_disk_loss, simulate_network_failure, simulate_node_failure,
};
use super::{Clock, Facts, Guards, NoQuorum, Order, State, Votes, Wait};
use crate::database::{Database, Effect};
use crate::fencing::FencingMethod;
use crate::migration::{Migration, ObservedStep, Stage, Step, Verdict};
use crate::views::{Group, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A hypothetical event.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum WhatIf {
    /// The named node fails, or every node with this label does, and all their leases expire.
    NodeFails(String),
    /// These effects are written.
    Change(Vec<Effect>),
    /// This network fails.
    NetworkFails {
        /// The network's name.
        network: String,
        /// The only affected node, for example after a cable fault, or `None` for all nodes.
        node: Option<String>,
    },
    /// The quorum disk stops responding.
    DiskFails,
}

impl WhatIf {
    /// Returns the nodes that the event names as failed.
    pub(crate) fn failed_nodes(&self, views: &Views) -> Vec<String> {
        let Self::NodeFails(entry) = self else {
            return Vec::new();
        };
        views.resolve_nodes(std::slice::from_ref(entry))
    }
}

/// The predicted result of a hypothetical event.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Forecast {
    /// The decisions that the planner would make, in sequence.
    pub orders: Vec<Order>,
    /// The affected groups, sorted by name.
    pub fates: Vec<GroupForecast>,
}

/// The predicted outcome for one group.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct GroupForecast {
    /// The group.
    pub group: String,
    /// The group's current node.
    pub from: Option<String>,
    /// The node that would run the group, or `None` if it would not run.
    pub to: Option<String>,
    /// Why the group would not run. The text continues a sentence that starts with the group's
    /// name.
    pub why: Option<String>,
    /// Whether the group's node would be lost. If so, the group can start elsewhere only after that
    /// node's lease expires.
    pub is_lost: bool,
}

/// Maximum number of planning rounds. A group needs at most four: released, assigned, online, sent
/// back.
const ROUNDS_MAX: usize = 64;
/// Extra rounds per guest: a migration starts, quiesces its group, copies, switches and ends.
const ROUNDS_PER_GUEST: usize = 5;
/// Extra rounds per outdated instance: it is released, drops its copy, starts and ends its turn.
const ROUNDS_PER_UPDATE: usize = 4;
/// Extra rounds per link in a chain of groups: reserved, victim released, victim gone, assigned.
const ROUNDS_PER_LINK: usize = 4;

/// Predicts the result of `what`. `scope` must include every group that may get an order.
pub(super) fn outcome(
    votes: &Votes,
    database: &Database,
    seen: &Facts,
    clock: Clock,
    what: &WhatIf,
    scope: Scope<'_>,
) -> Result<Forecast, NoQuorum> {
    if *what == WhatIf::DiskFails {
        return Ok(forecast_disk_failure(
            &groups_at_stake(database, seen, clock),
            &groups_stopped_by_disk_loss(database.views(), seen),
        ));
    }
    Ok(simulate(votes, database, seen, clock, what, scope)?.0)
}

/// Runs the planner after `what`. Also returns the database and the facts that it ends with.
pub(super) fn simulate(
    votes: &Votes,
    database: &Database,
    seen: &Facts,
    clock: Clock,
    what: &WhatIf,
    scope: Scope<'_>,
) -> Result<(Forecast, Database, Facts), NoQuorum> {
    let mut before = running_groups(database, seen, scope);
    let mut awaited = pending_failovers(database, seen, clock);
    let original = database.views();
    let mut database = database.reader_snapshot();
    let mut seen = seen.clone();
    let mut next = database.position();
    match what {
        WhatIf::NodeFails(_) => {
            let failed = what.failed_nodes(database.views());
            let failed: Vec<&str> = failed.iter().map(String::as_str).collect();
            votes.quorum_loss_without_all(&failed).map_or(Ok(()), Err)?;
            simulate_node_failure(database.views(), &mut seen, &mut next, &failed);
        }
        WhatIf::NetworkFails { network, node } => {
            let cluster = (&database, votes);
            simulate_network_failure(cluster, &mut seen, &mut next, network, node.as_deref())?;
        }
        WhatIf::Change(effects) => {
            // The forecast of a change lists only starts and stops.
            awaited.clear();
            database = database.with(effects);
            next.place += 1;
            let views = database.views();
            follow_renames(original, views, &mut seen, &mut before);
            seen.forget_mended_failures(original, views);
            for node in views.nodes.values().filter(|node| node.evicted) {
                simulate_node_failure(views, &mut seen, &mut next, &[&node.name]);
            }
            // The change itself may order groups to stop, and the planner waits until they have
            // stopped.
            simulate_members(scope.groups(views), &mut seen);
        }
        WhatIf::DiskFails => {}
    }
    let mut orders = Vec::new();
    let extra: usize = scope.groups(database.views()).map(extra_rounds).sum();
    let mut frontier = Frontier::new(scope, database.views());
    for _ in 0..ROUNDS_MAX + extra {
        next.place += 1;
        // A roll stays at its present stages, because its later moves are no effect of the event.
        let round = frontier.run_round(&database, &seen, next, clock);
        if round.is_empty() {
            let is_change = matches!(what, WhatIf::Change(_));
            let successor =
                is_change.then(|| seen.next_disk_owner(Guards::ALL_ON, &database, next));
            let Some(successor) = successor.flatten() else {
                break;
            };
            seen.owner = successor;
            next.epoch = next.epoch.next();
            continue;
        }
        let effects: Vec<Effect> = round
            .iter()
            .flat_map(|order| order.effects.clone())
            .collect();
        next.place += round.len() as u64;
        database = database.with(&effects);
        frontier.wake_after(&round, database.views());
        simulate_members(frontier.groups(database.views()), &mut seen);
        frontier.drop_idle(
            &round,
            &Board::new(&database, &seen, next, clock, Guards::ALL_ON),
        );
        orders.extend(round);
    }
    let after = running_groups(&database, &seen, scope);
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let restarts_with_another = |name: &str| {
        let both = original
            .groups
            .get(name)
            .zip(database.views().groups.get(name));
        both.is_some_and(|(old, new)| {
            !new.restart_with.is_empty() && old.assignment != new.assignment
        })
    };
    let fates = names
        .into_iter()
        .filter(|name| before.get(*name) != after.get(*name) || restarts_with_another(name));
    let fates = fates.map(|name| {
        let why = || why_not_running(&database, &seen, clock, name);
        let is_lost = before.get(name).is_some_and(|node| !seen.is_member(node));
        GroupForecast {
            is_lost,
            group: name.clone(),
            from: before.get(name).cloned(),
            to: after.get(name).cloned(),
            why: if after.contains_key(name) {
                None
            } else {
                why()
            },
        }
    });
    let still_awaited = pending_failovers(&database, &seen, clock);
    awaited.retain(|name, _| !after.contains_key(name));
    let stranded = awaited.into_iter().filter_map(|(group, lost)| {
        let why = if still_awaited.contains_key(&group) {
            let state = seen.state_of(&database, clock, &group)?;
            wait_for_operator(database.views(), &seen, &state)?
        } else {
            format!("would have nowhere to go after its wait for {lost}")
        };
        Some(GroupForecast {
            group,
            from: Some(lost),
            to: None,
            why: Some(why),
            is_lost: true,
        })
    });
    let mut fates: Vec<_> = fates.chain(stranded).collect();
    fates.sort_by(|one, other| one.group.cmp(&other.group));
    Ok((Forecast { orders, fates }, database, seen))
}

/// Returns the number of rounds for which other groups may have to wait for this one.
fn extra_rounds(group: &Group) -> usize {
    let is_chained = group.priority != 0 || group.predecessors().next().is_some();
    usize::from(group.live_guest().is_some()) * ROUNDS_PER_GUEST
        + usize::from(group.update.is_outdated) * ROUNDS_PER_UPDATE
        + usize::from(is_chained) * ROUNDS_PER_LINK
}

/// Gives renamed nodes their new names in `seen` and `running`, so that they do not appear lost.
fn follow_renames(
    before: &Views,
    after: &Views,
    seen: &mut Facts,
    running: &mut BTreeMap<String, String>,
) {
    for old in before.nodes.values() {
        let new = after.nodes.values().find(|one| one.number == old.number);
        let Some(new) = new.filter(|new| new.name != old.name) else {
            continue;
        };
        if let Some(observed) = seen.nodes.remove(&old.name) {
            seen.nodes.insert(new.name.clone(), observed);
        }
        for name in running.values_mut().chain([&mut seen.owner]) {
            if *name == old.name {
                name.clone_from(&new.name);
            }
        }
    }
}

fn why_not_running(database: &Database, seen: &Facts, clock: Clock, group: &str) -> Option<String> {
    let state = seen.state_of(database, clock, group)?;
    wait_for_operator(database.views(), seen, &state).or_else(|| Some(state.to_string()))
}

/// Explains a wait for a power-off that the cluster may be unable to end by itself.
fn wait_for_operator(views: &Views, seen: &Facts, state: &State) -> Option<String> {
    let State::Waiting(Wait::Fencing {
        node,
        method: FencingMethod::Power,
        ..
    }) = state
    else {
        return None;
    };
    let why = seen.power_off_obstacle(views, node)?;
    Some(format!("may have to wait for an operator, because {why}"))
}

/// Returns the groups that will start elsewhere once the wait for their lost node is over, each
/// with that node.
fn pending_failovers(database: &Database, seen: &Facts, clock: Clock) -> BTreeMap<String, String> {
    let board = Board::new(database, seen, database.position(), clock, Guards::ALL_ON);
    let lost = board
        .views
        .nodes_with_groups()
        .filter(|node| !seen.is_member(node));
    let pending = lost
        .flat_map(|node| board.views.groups_on(node))
        .filter_map(|group| {
            let lost = group.node()?;
            board
                .could_start_elsewhere(group)
                .then(|| (group.name.clone(), lost.to_owned()))
        });
    pending.collect()
}

/// Returns the groups that run or are about to fail over, each with its node.
pub(super) fn groups_at_stake(
    database: &Database,
    seen: &Facts,
    clock: Clock,
) -> BTreeMap<String, String> {
    let mut groups = running_groups(database, seen, Scope::All);
    groups.extend(pending_failovers(database, seen, clock));
    groups
}

/// Builds the forecast for a failed quorum disk. Without the disk, the planner cannot change
/// anything.
fn forecast_disk_failure(
    running: &BTreeMap<String, String>,
    why: &BTreeMap<String, String>,
) -> Forecast {
    let fates = running.iter().filter_map(|(group, node)| {
        Some(GroupForecast {
            group: group.clone(),
            from: Some(node.clone()),
            to: None,
            why: Some(why.get(group)?.clone()),
            is_lost: false,
        })
    });
    Forecast {
        orders: Vec::new(),
        fates: fates.collect(),
    }
}

/// What would happen to a running group if its node failed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Failover {
    /// The node that would take the group.
    pub to: Option<String>,
    /// The groups that would have to leave that node.
    pub displaces: Vec<String>,
    /// The node that may win the quorum disk too, and then would leave the group nowhere to go.
    pub stranded_by: Option<String>,
}

impl Facts {
    /// Returns where each running group would go if its node failed, and what it would displace.
    #[must_use]
    pub fn failovers(&self, database: &Database, clock: Clock) -> BTreeMap<String, Failover> {
        let views = database.views();
        let mut on: BTreeMap<&str, Vec<&Group>> = BTreeMap::new();
        for group in views.groups.values() {
            if let Some(node) = runs_on(group, self) {
                on.entry(node).or_default().push(group);
            }
        }
        let mut found = BTreeMap::new();
        let mut seen = self.clone();
        for (node, groups) in on {
            // A simulated failure leaves the groups' reports as they are.
            seen.nodes.clone_from(&self.nodes);
            seen.owner.clone_from(&self.owner);
            let mut next = database.position();
            simulate_node_failure(views, &mut seen, &mut next, &[node]);
            let groups = views.priorities.sorted(groups);
            let board = Board::new(database, &seen, next, clock, Guards::ALL_ON);
            let mut targets = board.failovers(&groups);
            if let Some(rival) = self.rival_successor(views, &[node.to_owned()]) {
                seen.owner.clone_from(&rival);
                let board = Board::new(database, &seen, next, clock, Guards::ALL_ON);
                for (usual, other) in targets.iter_mut().zip(board.failovers(&groups)) {
                    let is_stranded = usual.to.is_some() && other.to.is_none();
                    usual.stranded_by = is_stranded.then(|| rival.clone());
                }
            }
            found.extend(groups.iter().map(|group| group.name.clone()).zip(targets));
        }
        found
    }
}

impl<'a> Board<'a> {
    /// Places the groups of a lost node, which are sorted by precedence.
    fn failovers(mut self, groups: &[&'a Group]) -> Vec<Failover> {
        let mut targets = Vec::from_iter(
            groups
                .iter()
                .map(|group| self.target_after_node_loss(group)),
        );
        // A group that waits for another gets only the room that the others have left.
        for (group, target) in groups.iter().zip(&mut targets) {
            if target.is_none() {
                *target = self.later_target_after_node_loss(group);
            }
        }
        let failovers = groups.iter().zip(targets).map(|(group, to)| {
            let victims = to.iter().flat_map(|_| self.mark_victims(group));
            Failover {
                displaces: victims.map(|victim| victim.name.clone()).collect(),
                to,
                stranded_by: None,
            }
        });
        failovers.collect()
    }
}

/// Returns the running groups, each with its node.
fn running_groups(database: &Database, seen: &Facts, scope: Scope<'_>) -> BTreeMap<String, String> {
    let running = scope.groups(database.views());
    let running =
        running.filter_map(|group| Some((group.name.clone(), runs_on(group, seen)?.into())));
    running.collect()
}

fn runs_on<'a>(group: &'a Group, seen: &Facts) -> Option<&'a str> {
    let present = group.assignment.as_ref()?;
    let runs = seen.is_member(&present.node) && !present.released && group.failed.is_none();
    runs.then_some(present.node.as_str())
}

/// Returns the results that this migration's steps would report.
fn simulated_verdicts(open: &Migration, arrives: bool) -> Vec<ObservedStep> {
    let steps = open.stage.steps().iter().chain([&Step::Receive]);
    let seen = |step: &Step| ObservedStep {
        migration: open.since,
        step: *step,
        verdict: match step {
            Step::Send if arrives && open.stage == Stage::Copy => Verdict::Left,
            Step::Send | Step::Resume => Verdict::Runs("the migration was aborted".into()),
            Step::Receive | Step::Check | Step::Quiet | Step::Cancel => Verdict::Ready,
        },
        is_alone: true,
    };
    steps.map(seen).collect()
}

/// Simulates every member carrying out its assignments and reporting the result.
fn simulate_members<'a>(groups: impl Iterator<Item = &'a Group>, seen: &mut Facts) {
    for group in groups {
        let Some(present) = &group.assignment else {
            continue;
        };
        if !seen.is_member(&present.node) {
            continue;
        }
        let arrives = group
            .migration_copy_node()
            .is_some_and(|to| seen.is_member(to));
        let report = seen.report_mut(group.name.clone());
        if let Some(open) = &group.migration {
            report.steps = simulated_verdicts(open, arrives);
        }
        if present.released {
            report.online = None;
            report.stopped = Some(present.at);
        } else if report
            .failed
            .as_ref()
            .is_none_or(|failed| failed.assignment != present.at)
        {
            report.online = Some(present.at);
            report.online_for = Duration::MAX;
        }
    }
}
