//! Counts the cluster-wide hold down on the monotonic clock.
//!
//! Every node counts from the moment at which it learns of the hold, and the owner's count ends it.
//! No node learns of a hold before it was requested, so none ends it early. A service that starts
//! during the hold counts from the remainder that an owner has last logged.

use super::{Node, Now};
use crate::Instant;
use crate::change::{Change, Verb};
use crate::ids::Position;
use crate::placement::Order;
use crate::times::text::whole_ms;
use crate::views::hold::{self, Countdown};
use crate::views::{Edit, key};
use std::time::Duration;

/// Interval at which the owner logs the remainder. A restart forgets at most this much of a hold.
const RECORD_INTERVAL: Duration = Duration::from_mins(5);

/// The error in milliseconds above which the owner corrects the displayed end.
const DISPLAY_ERROR_MAX_MS: u64 = 60_000;

/// This node's count of one hold.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct HoldTimer {
    since: Position,
    ends: Instant,
}

impl HoldTimer {
    /// Returns the count after the replica has changed.
    pub(super) fn follow(
        known: Option<Self>,
        now: Instant,
        logged: Option<Countdown>,
    ) -> Option<Self> {
        let Countdown { since, left } = logged?;
        let same = known.filter(|known| known.since == since);
        let ends = same.map_or(now + left, |known| known.ends.min(now + left));
        Some(Self { since, ends })
    }
}

/// Replaces the requester's time of day in a hold with the owner's.
pub(super) fn with_owners_clock(mut change: Change, now: Now) -> Change {
    if let Verb::HoldClusterFor { at_ms, .. } = &mut change.verb {
        *at_ms = now.clock.wall_ms;
    }
    change
}

/// Returns how long the cluster-wide hold still lasts by this node's count, if there is one.
#[must_use]
pub fn hold_left(node: &Node, now: Now) -> Option<Duration> {
    let until_ms = node.views().cluster.held_until_ms?;
    let by_wall_clock = Duration::from_millis(until_ms.saturating_sub(now.clock.wall_ms));
    let counted = node.hold.map(|timer| timer.ends.saturating_since(now.at));
    Some(counted.unwrap_or(by_wall_clock))
}

impl Node {
    /// Returns the entry that ends the hold, or records its remainder, if one is due.
    pub(super) fn count_hold_down(&mut self, now: Now) -> Option<Order> {
        let timer = self.hold?;
        let newest = self.local_replica.ordering()?.newest();
        let cluster = &newest.views().cluster;
        // An operator's newer entry may not be durable yet.
        let logged = cluster
            .hold_countdown
            .filter(|one| one.since == timer.since)?;
        let left = timer.ends.saturating_since(now.at).min(logged.left);
        let left_ms = whole_ms(left);
        let until_ms = now.clock.wall_ms.saturating_add(left_ms);
        let is_misdated = |shown: u64| shown.abs_diff(until_ms) > DISPLAY_ERROR_MAX_MS;
        let mut edit = Edit::new(newest);
        let reason = if left.is_zero() {
            hold::delete(&mut edit);
            "the hold has expired".to_owned()
        } else if cluster.held_until_ms.is_some_and(is_misdated) {
            hold::write_end(&mut edit, until_ms);
            "the hold ends at another time on the owner's clock".to_owned()
        } else if logged.left >= left + RECORD_INTERVAL {
            Countdown { left, ..logged }.write(&mut edit);
            format!("the hold lasts {} more minutes", left_ms.div_ceil(60_000))
        } else {
            return None;
        };
        Some(Order {
            about: key(&["cluster"]),
            effects: edit.into_effects(),
            who: "placement",
            reason,
        })
    }
}
