//! Where groups run: the planner of the quorum disk's owner, the same for what people ask and for what fails.
//!
//! ```text
//!   database + what was seen + the time of day ──plan──► orders, each one entry of the log
//! ```
//!
//! Invariants:
//! * one node is named for a group, and another only after a report that answers the logged release, or when the first one's
//!   last lease is over and so is the time in which its monitors silence what it ran;
//! * a round makes at most one order for a group;
//! * equal inputs give equal orders, on every node;
//! * a planned move that fails ends where it began, and leaves no rule behind.
//!
//! The planner keeps nothing between two rounds. What has to outlive an owner stands in the database.

mod board;
mod candidates;
mod copies;
mod disk;
mod failback;
mod forecast;
mod gaps;
mod group;
mod guards;
mod migrating;
mod nodes;
mod room;
mod seen;
mod split;
mod standing;
mod supposed;
mod together;
mod votes;
mod waits;

pub use candidates::{Obstacle, avoided};
pub(crate) use candidates::{can_work, may_run};
pub use forecast::{Fate, Forecast, WhatIf, forecast, if_its_node_fails};
pub use gaps::Gap;
pub(crate) use gaps::can_own;
#[doc(hidden)]
pub use guards::{Guard, Guards};
pub use room::{capacity, taken};
pub use seen::{Clock, FailureSeen, GroupSeen, NodeSeen, Seen, needed_for};
pub use standing::{Standing, State, Wait, leaves, standing, state_of};
pub use votes::{NoQuorum, Votes};
pub(crate) use waits::waiting_for_order;

use crate::database::{Database, Effect, Key};
use crate::ids::Position;
use board::Board;

/// One change that the cluster makes by itself: one entry of the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Order {
    /// The object that it is about, such as `groups/web`.
    pub about: Key,
    /// What changes.
    pub effects: Vec<Effect>,
    /// Which part of the cluster wants it: `failover`, `failback`, `placement`, `migration` or `membership`.
    pub who: &'static str,
    /// Why, in a sentence for people.
    pub reason: String,
}

impl Order {
    /// The text that it writes into this field of its object.
    fn sets(&self, field: &str) -> Option<&str> {
        self.effects.iter().find_map(|effect| match effect {
            Effect::Set(key, value) if key.below(self.about.as_str()) == Some(field) => {
                value.text()
            }
            Effect::Set(..) | Effect::Delete(_) => None,
        })
    }

    /// The node that it names for a group.
    #[must_use]
    pub fn names_node(&self) -> Option<&str> {
        self.sets("node")
    }
}

/// The orders that are due now. The first is to be written at the position `next`, the others right behind it.
///
/// The database is the newest one, with everything that was written before. What was seen must be as old as the call: an end
/// that is over stays over only until the node gets another lease.
///
/// Ask again after each change of either, and now and then for what becomes due by itself: once a second is enough.
#[must_use]
pub fn plan(database: &Database, seen: &Seen, next: Position, clock: Clock) -> Vec<Order> {
    plan_with(Guards::ALL_ON, database, seen, next, clock)
}

/// The same with these guards: for the test that each is noticed.
#[must_use]
pub fn plan_with(
    guards: Guards,
    database: &Database,
    seen: &Seen,
    next: Position,
    clock: Clock,
) -> Vec<Order> {
    Board::new(database, seen, next, clock, guards).round()
}

/// The node that the quorum disk is to be handed to now: somebody has moved a group that is on it, and nothing on it runs any
/// more. `next` is the position of the next entry of the log.
#[must_use]
pub fn disk_goes_to(database: &Database, seen: &Seen, next: Position) -> Option<String> {
    disk_goes_to_with(Guards::ALL_ON, database, seen, next)
}

/// The same with these guards: for the test that each is noticed.
#[must_use]
pub fn disk_goes_to_with(
    guards: Guards,
    database: &Database,
    seen: &Seen,
    next: Position,
) -> Option<String> {
    let board = Board::new(database, seen, next, Clock::default(), guards);
    board.disk_may_go().map(str::to_owned)
}
