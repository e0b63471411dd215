//! Tries a group again that has failed everywhere, because most causes pass without an operator.
//!
//! ```text
//!   failed ──delay──► released ──► started on the node whose failure is oldest ──► stable
//!     ▲                                      │ fails again: twice the delay
//!     └──────────────────────────────────────┘
//! ```
//!
//! A retry is an ordinary release and assignment, so all their guarantees hold. It does not count
//! towards `moves_max`, or a long outage would leave the group without failovers.

use super::board::{Board, OrderBuilder};
use super::{Clock, Facts, Gap, Guards, Order, Wait};
use crate::database::Database;
use crate::kinds::TypeFacts;
use crate::views::{Assignment, Group, Node, OnFailure, Resource, Subset};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

const FIRST_DELAY: Duration = Duration::from_mins(1);
const LAST_DELAY: Duration = Duration::from_hours(1);

/// How long a group must stay online before its next failure gets the first delay again.
const RECOVERED_AFTER: Duration = Duration::from_mins(10);

/// How long a new member may take to report that it has not yet probed for strays.
const FIRST_REPORT_DELAY: Duration = Duration::from_secs(10);

/// When a failed group is tried again, or why it is not.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Retry {
    /// The retry is due after this time.
    After(Duration),
    /// The group or the cluster has `retry=no`.
    SwitchedOff,
    /// The named resource has `restart=never` or `restart=stay`.
    ForbiddenBy(String),
    /// The group's storage has failed, or its newest data may be elsewhere.
    DataInDoubt,
    /// Something of the group may be on the node (first field), for a reason (second field).
    Remains(String, String),
    /// The group could not start now.
    Waits(Wait),
    /// No node could start the group now.
    NoNode,
}

/// Formats a clause that follows the group's failure.
impl fmt::Display for Retry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(left) => match left.as_secs().div_ceil(60) {
                0 | 1 => f.write_str("it is tried again within a minute"),
                minutes => write!(f, "it is tried again in {minutes} minutes"),
            },
            Self::SwitchedOff => f.write_str("it is not tried again, because of retry=no"),
            Self::ForbiddenBy(name) => {
                write!(
                    f,
                    "it is not tried again, because of the restart setting of {name}"
                )
            }
            Self::DataInDoubt => f.write_str("it is not tried again, because its data is in doubt"),
            Self::Remains(node, why) => write!(f, "its next try waits for {node}: {why}"),
            Self::Waits(wait) => write!(f, "its next try waits for {wait}"),
            Self::NoNode => f.write_str("its next try waits for a node that can run it"),
        }
    }
}

impl Facts {
    /// Returns what becomes of each failed group, except those whose failure is of a kind that the
    /// cluster does not retry.
    #[must_use]
    pub fn next_retries(&self, database: &Database, clock: Clock) -> BTreeMap<String, Retry> {
        let board = Board::new(database, self, database.position(), clock, Guards::ALL_ON);
        let groups = board.views.groups_in(Subset::WithFailures);
        let failed = groups.filter(|one| one.failed.is_some() && board.active_node(one).is_some());
        let retries = failed.filter_map(|group| {
            let left = board.time_until_retry(group)?;
            let retry = board.retry_target(group).err();
            Some((group.name.clone(), retry.unwrap_or(Retry::After(left))))
        });
        retries.collect()
    }
}

impl<'a> Board<'a> {
    /// Marks a failure that is being recorded as one that may be retried.
    pub(super) fn allow_retries(&self, draft: &mut OrderBuilder<'_>, group: &Group) {
        if group.retries.is_none() {
            draft.set("retries", 0_i64);
        }
    }

    /// Releases a failed group for its next try, if that is due.
    pub(super) fn plan_retry(&self, group: &Group) -> Option<Order> {
        self.time_until_retry(group).filter(Duration::is_zero)?;
        let to = &self.retry_target(group).ok()?.name;
        let mut draft = OrderBuilder::for_group(self, group, "failover");
        draft.set("retries", i64::from(group.retries?.saturating_add(1)));
        draft.set("released", true);
        draft.set("target", to.as_str());
        draft.build_order(format!("{} is tried again on {to}", group.name))
    }

    /// Forgets the retries of a group that has recovered.
    pub(super) fn end_retries(&self, group: &Group, present: &Assignment) -> Option<Order> {
        group.retries?;
        let seen = self.seen.groups.get(&group.name)?;
        if seen.online != Some(present.at) || seen.online_for < RECOVERED_AFTER {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.clear(&["retries"]);
        draft.build_order(format!("{} has recovered on {}", group.name, present.node))
    }

    fn time_until_retry(&self, group: &Group) -> Option<Duration> {
        let delay = FIRST_DELAY.saturating_mul(2_u32.saturating_pow(group.retries?));
        let failed_ms = group.failures.last().map_or(0, |failure| failure.at_ms);
        // As in `is_recent`, a clock that was set back must not postpone the retry for years.
        let age = Duration::from_millis(self.clock.wall_ms.abs_diff(failed_ms));
        Some(delay.min(LAST_DELAY).saturating_sub(age))
    }

    /// Returns the node for the group's next try, or why there is none.
    fn retry_target(&self, group: &Group) -> Result<&'a Node, Retry> {
        if !self.views.allows_retry(group) {
            return Err(Retry::SwitchedOff);
        }
        let forbids = |one: &&Resource| one.wanted && one.on_failure != OnFailure::Move;
        if let Some(resource) = group.resources.values().find(forbids) {
            return Err(Retry::ForbiddenBy(resource.name.clone()));
        }
        if self.is_data_in_doubt(group) {
            return Err(Retry::DataInDoubt);
        }
        if let Some((node, why)) = self.possible_remains(group) {
            return Err(Retry::Remains(node.to_owned(), why.to_owned()));
        }
        let hold = group.held.then_some(Wait::Hold);
        if let Some(wait) = hold.or_else(|| self.start_blocker(group)) {
            return Err(Retry::Waits(wait));
        }
        // Each start of a replicated group on another node would be a promotion.
        let stays = group.copies.is_some() || self.reached_move_limit(group);
        let last_failure = |node: &&Node| {
            let mut failures = group.failures.iter();
            failures.rposition(|failure| failure.node == node.name)
        };
        let candidates = self.ranked_candidates(group).into_iter();
        let own = || self.eligible_node(group, group.node()?);
        let best = candidates.filter(|_| !stays).min_by_key(last_failure);
        best.or_else(own).ok_or(Retry::NoNode)
    }

    /// Returns whether an operator should look at the data first. A failed file system may be under
    /// repair by hand.
    fn is_data_in_doubt(&self, group: &Group) -> bool {
        let report = self.seen.groups.get(&group.name);
        let failed = report.and_then(|report| report.failed.as_ref()?.resource.as_ref());
        let is_own_storage = |one: &Resource| {
            one.is_storage() && !TypeFacts::of(&one.kind).is_shareable(&one.parameters)
        };
        let lacks_copy = |node| group.copies.is_some() && self.copy_obstacle(group, node).is_some();
        failed
            .and_then(|name| group.resources.get(name))
            .is_some_and(is_own_storage)
            || group.node().is_some_and(lacks_copy)
            || crate::followed::unstored(group).next().is_some()
    }

    /// Returns a member that may have a stray of the group, or what a failed stop has left.
    fn possible_remains(&self, group: &Group) -> Option<(&'a str, &'a str)> {
        let can_stray = group.resources.values().any(|one| {
            let facts = TypeFacts::of(&one.kind);
            facts.is_systemd_unit() || facts.works_outside_group()
        });
        let gap = Gap::Remains(group.name.clone());
        let mut members = self.seen.nodes.iter().filter(|(_, node)| node.member);
        members.find_map(|(name, node)| {
            let is_unknown = node.faults.is_lagging || node.up_for < FIRST_REPORT_DELAY;
            let unknown = (can_stray && is_unknown).then_some("it has yet to probe for strays");
            let why = node.faults.gaps.get(&gap).map(String::as_str).or(unknown)?;
            Some((name.as_str(), why))
        })
    }
}
