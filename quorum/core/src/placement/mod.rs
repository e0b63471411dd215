//! The planner, which decides where groups run. The owner of the quorum disk uses it for both
//! operator requests and failures.
//!
//! ```text
//!   database + observed state + time of day ──plan──► orders, one log entry each
//! ```
//!
//! Invariants:
//! * A group is assigned to one node. It is reassigned only after a report that acknowledges the
//!   logged release, or after that node's last lease has expired and its monitors have had time to
//!   stop everything that it ran. In the second case, its fencing wait must be over too.
//! * A round makes at most one order for each group, and takes the groups by priority.
//! * Equal inputs give equal orders on every node.
//! * If a planned move fails, the group returns to its original node, and no constraint is left
//!   behind.
//!
//! The planner keeps no state between rounds. Anything that must outlive an owner is stored in the
//! database.

mod agenda;
mod board;
mod candidates;
mod capacity;
mod change_forecast;
mod colocation;
mod copies;
mod data_disks;
mod dependencies;
mod disk;
mod displacement;
mod explain;
mod facts;
mod failback;
mod failures;
mod fencing;
mod followed;
mod forecast;
mod frontier;
pub(crate) mod gaps;
mod group;
mod guards;
mod instance_updates;
mod instances;
mod migrating;
mod move_losses;
mod nodes;
mod observed;
mod prospects;
mod reach;
mod reservations;
pub(crate) mod retries;
pub(crate) mod roll;
mod shortlist;
mod split;
mod spread;
mod tolerance;
pub(crate) mod tolerance_advice;
mod votes;
mod waits;
mod what_if;

pub(crate) use agenda::{agenda, is_stable, reports_needed};
pub use candidates::Obstacle;
pub(crate) use candidates::{may_run, side_can_run_groups};
pub use capacity::used_capacity;
pub use change_forecast::{ChangeForecast, Transition};
pub use explain::{Standing, State, Wait};
pub use facts::{Facts, Faults, NodeFacts};
pub(crate) use fencing::pending_fencing;
pub use forecast::Failover;
pub use forecast::{Forecast, GroupForecast, WhatIf};
pub use gaps::Gap;
pub(crate) use gaps::can_own;
pub use gaps::unchecked_gaps;
pub use guards::{Guard, Guards};
pub(crate) use move_losses::is_sent_away;
pub use observed::{Clock, ObservedFailure, ObservedGroup, needed_for};
pub(crate) use prospects::{Prospects, prospects};
pub(crate) use reservations::reserve_for_moves;
pub use retries::Retry;
pub use roll::{RollForecast, RollMove, TurnProgress};
pub(crate) use roll::{faults_to_accept, longest_wait_for_group, roll_agenda};
pub(crate) use tolerance::{HICCUPS_MAX, tolerance_left};
pub use tolerance_advice::{Advice, defeated_tolerances, suggested_tolerance, tolerance};
pub use votes::{NoQuorum, Votes};
pub(crate) use waits::blocked_by_start_order;

use crate::database::{Database, Effect, Key};
use crate::ids::Position;
use agenda::Scope;
use board::Board;

/// Maximum number of orders for groups in one round of an owner, whose thread also renews the
/// leases. The groups with the highest priority come first.
pub const ORDERS_MAX: usize = 512;

/// A change that the cluster makes automatically, written as one log entry.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Order {
    /// The affected object, such as `groups/web`.
    pub about: Key,
    /// The changes to the database.
    pub effects: Vec<Effect>,
    /// The component that issued the decision: `failover`, `failback`, `placement`, `migration`,
    /// `membership` or `roll`.
    pub who: &'static str,
    /// The reason, as a human-readable sentence.
    pub reason: String,
}

impl Order {
    /// Returns the text that the decision writes to `field` of its object.
    fn text_written_to(&self, field: &str) -> Option<&str> {
        self.effects.iter().find_map(|effect| match effect {
            Effect::Set(key, value) if key.below(self.about.as_str()) == Some(field) => {
                value.text()
            }
            Effect::Set(..) | Effect::Delete(_) => None,
        })
    }

    /// Returns the node to which this order assigns a group.
    #[must_use]
    pub fn assigned_node(&self) -> Option<&str> {
        self.text_written_to("node")
    }
}

/// Returns the roll's next entry, if one is due, and the orders of one round.
fn plan_on(board: Board<'_>) -> Vec<Order> {
    let Board {
        database,
        seen,
        next,
        clock,
        guards,
        scope,
        ..
    } = board;
    let Some(first) = board.order_for_roll() else {
        return board.run_round(ORDERS_MAX);
    };
    // The round must see the roll's entry, or it could give a group to a node that is to reboot.
    let database = database.with(&first.effects);
    let next = next.next();
    let mut orders = vec![first];
    orders.extend(
        Board::new(&database, seen, next, clock, guards)
            .with_scope(scope)
            .run_round(ORDERS_MAX),
    );
    orders
}

/// Like `plan`, but examines only the groups of an [`agenda()`].
pub(crate) fn plan_agenda(
    database: &Database,
    seen: &Facts,
    next: Position,
    clock: Clock,
    groups: &[&crate::views::Group],
) -> Vec<Order> {
    let board = Board::new(database, seen, next, clock, Guards::ALL_ON);
    plan_on(board.with_scope(Scope::Agenda(groups)))
}

impl Facts {
    /// Returns the decisions that are due now. They must be written consecutively from `next` on.
    ///
    /// `database` must include every entry written so far, and these facts must be current.
    /// Outdated ones could show a node as stopped although it has since received a new lease.
    #[must_use]
    pub fn plan(
        &self,
        guards: Guards,
        database: &Database,
        next: Position,
        clock: Clock,
    ) -> Vec<Order> {
        plan_on(Board::new(database, self, next, clock, guards))
    }

    /// Returns the node to which the quorum disk should be handed now.
    #[must_use]
    pub fn next_disk_owner(
        &self,
        guards: Guards,
        database: &Database,
        next: Position,
    ) -> Option<String> {
        let board = Board::new(database, self, next, Clock::default(), guards);
        board.ready_hand_over_target().map(str::to_owned)
    }
}
