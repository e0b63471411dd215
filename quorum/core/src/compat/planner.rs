//! The planner's released functions, which take a [`Seen`].

use crate::change::Change;
use crate::database::{Database, Effect, Refusal};
use crate::ids::Position;
use crate::placement::{
    Clock, Facts, Failover, Forecast, Guards, Obstacle, Order, RollForecast, Seen, Standing, State,
    TurnProgress, Votes, WhatIf, capacity_given,
};
use crate::views::{Group, Node, Size, Views};
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns the decisions that are due now. They must be written consecutively, starting at position
/// `next`.
///
/// `database` must include every entry written so far, and `seen` must be current at the time of
/// the call. An outdated `seen` could show a node as stopped because its leases expired, although
/// the node has since received a new lease.
///
/// Call this again whenever `database` or `seen` changes. Also call it periodically, for decisions
/// that become due over time. Once a second is enough.
#[must_use]
pub fn plan(database: &Database, seen: &Seen, next: Position, clock: Clock) -> Vec<Order> {
    plan_with(Guards::ALL_ON, database, seen, next, clock)
}

/// Like `plan`, but with the given guards. Used to test that disabling any guard is detected.
#[must_use]
pub fn plan_with(
    guards: Guards,
    database: &Database,
    seen: &Seen,
    next: Position,
    clock: Clock,
) -> Vec<Order> {
    Facts::from(seen).plan_with(guards, database, next, clock)
}

/// Returns the node to which the quorum disk should be handed now. A hand-over is due when a group
/// on the disk has been moved and nothing runs on the disk any more. `next` is the position of the
/// next log entry.
#[must_use]
pub fn next_disk_owner(database: &Database, seen: &Seen, next: Position) -> Option<String> {
    next_disk_owner_with(Guards::ALL_ON, database, seen, next)
}

/// Like `next_disk_owner`, but with the given guards. Used to test that disabling any guard is
/// detected.
#[must_use]
pub fn next_disk_owner_with(
    guards: Guards,
    database: &Database,
    seen: &Seen,
    next: Position,
) -> Option<String> {
    Facts::from(seen).next_disk_owner_with(guards, database, next)
}

/// Returns the node's capacity for groups, as set by an operator or else as reported by the node.
#[must_use]
pub fn capacity(seen: &Seen, node: &Node) -> Size {
    capacity_given(seen.nodes.get(&node.name).map(|seen| seen.size), node)
}

/// Returns the group's state and placement options, or `None` if the group does not exist or has an
/// invalid value.
#[must_use]
pub fn standing(database: &Database, seen: &Seen, clock: Clock, group: &str) -> Option<Standing> {
    Facts::from(seen).standing(database, clock, group)
}

/// Like `standing`, but returns only the state. Intended for callers that poll.
#[must_use]
pub fn state_of(database: &Database, seen: &Seen, clock: Clock, group: &str) -> Option<State> {
    Facts::from(seen).state_of(database, clock, group)
}

/// Returns whether an assigned group is stopping on its node, or is about to.
#[must_use]
pub fn is_leaving_node(database: &Database, seen: &Seen, clock: Clock, group: &Group) -> bool {
    Facts::from(seen).is_leaving_node(database, clock, group)
}

/// Returns why the other members may be unable to switch `name` off if it is lost. Any of them can
/// be the owner by then, so each one needs a method whose check has not failed there.
#[must_use]
pub fn power_off_obstacle(views: &Views, seen: &Seen, name: &str) -> Option<String> {
    Facts::from(seen).power_off_obstacle(views, name)
}

/// Returns the groups that another node could start now, if the lost `node` were powered off.
#[must_use]
pub fn groups_awaiting_power_off(
    database: &Database,
    seen: &Seen,
    clock: Clock,
    node: &str,
) -> Vec<String> {
    Facts::from(seen).groups_awaiting_power_off(database, clock, node)
}

/// Predicts the result of `what`, assuming that the cluster keeps its quorum. Use
/// [`Votes::forecast`] to check the quorum as well.
#[must_use]
pub fn forecast(database: &Database, seen: &Seen, clock: Clock, what: &WhatIf) -> Forecast {
    Votes::default().forecast(database, seen, clock, what)
}

/// Returns where each running group would go if its node failed, or `None` if it has nowhere to go.
///
/// This takes one planning round per node, which is cheap enough for every status request.
#[must_use]
pub fn failover_forecast(
    database: &Database,
    seen: &Seen,
    clock: Clock,
) -> BTreeMap<String, Option<String>> {
    let all = failovers(database, seen, clock).into_iter();
    all.map(|(group, failover)| (group, failover.to)).collect()
}

/// Returns the nodes that are quarantined because they recently dropped out of the cluster several
/// times. A quarantined node gets a group only if no other node can run it.
#[must_use]
pub fn quarantined_nodes(database: &Database, seen: &Seen, clock: Clock) -> Vec<String> {
    Facts::from(seen).quarantined_nodes(database, clock)
}

/// Like [`failover_forecast`], but also names the groups that each failover would displace.
#[must_use]
pub fn failovers(database: &Database, seen: &Seen, clock: Clock) -> BTreeMap<String, Failover> {
    Facts::from(seen).failovers(database, clock)
}

/// Returns the nodes of the current or the last roll, in the order of their turns.
#[must_use]
pub fn roll_progress(database: &Database, seen: &Seen, clock: Clock) -> Vec<TurnProgress> {
    Facts::from(seen).roll_progress(database, clock)
}

/// Predicts each remaining turn from the present placement.
#[must_use]
pub fn forecast_roll(database: &Database, seen: &Seen, clock: Clock) -> RollForecast {
    Facts::from(seen).forecast_roll(database, clock)
}

/// Returns every group with its state, and with the nodes that cannot run it.
pub fn states_and_obstacles<'a>(
    database: &'a Database,
    seen: &'a Seen,
    clock: Clock,
) -> impl Iterator<Item = (&'a Group, State, Vec<(String, Obstacle)>)> {
    let facts = Facts::from(seen);
    let all = Vec::from_iter(facts.states_and_obstacles(database, clock));
    all.into_iter()
}

impl Votes {
    /// Records the members, and which disks each of them does not reach.
    pub fn record_members(&mut self, seen: &Seen) {
        Facts::from(seen).record_members(self);
    }

    /// Forecasts the outcome of a scenario: either the loss of the quorum, or what the planner
    /// would do.
    #[must_use]
    pub fn forecast(
        &self,
        database: &Database,
        seen: &Seen,
        clock: Clock,
        what: &WhatIf,
    ) -> Forecast {
        Facts::from(seen).forecast(self, database, clock, what)
    }
}

impl WhatIf {
    /// Returns how much longer failovers would take because the next owner is marked absent.
    #[doc(hidden)]
    #[must_use]
    pub fn takeover_delay(&self, views: &Views, seen: &Seen) -> Option<Duration> {
        Facts::from(seen).takeover_delay(views, self)
    }
}

impl Change {
    /// Validates the change and returns its effects on the newest database. There are no effects if
    /// nothing needs to change. `position` is where the transaction would go in the log. The owner
    /// checks for free space in the database later, when it writes the transaction.
    ///
    /// # Errors
    /// A refusal, which is a normal reply to the requester.
    pub fn validate(
        &self,
        newest: &Database,
        seen: &Seen,
        position: Position,
    ) -> Result<Vec<Effect>, Refusal> {
        self.validate_with_node_limit(newest, seen, position, crate::views::NODES_MAX)
    }

    /// Like [`Self::validate`], with another maximum number of nodes. For the simulator.
    #[doc(hidden)]
    pub fn validate_with_node_limit(
        &self,
        newest: &Database,
        seen: &Seen,
        position: Position,
        node_limit: usize,
    ) -> Result<Vec<Effect>, Refusal> {
        self.validate_against(newest, &seen.into(), position, node_limit)
    }
}
