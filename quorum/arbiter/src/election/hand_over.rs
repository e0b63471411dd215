//! Ends a term because an operator has asked for that with `qctl disk hand-over`.
//!
//! ```text
//!   request: `lost` fires ──┬── the program resigns ────────────────────► park the log
//!                           └── the stop time passes ──┬── leader dropped ► park the log
//!                                                      └── still held ────► no mark
//! ```
//!
//! Invariant: a mark lets the successor lead at once, so it needs evidence that the program's work
//! has stopped. Dropping the leader is evidence only together with the stop time, which the work
//! may still use after `lost`.

use super::Error;
use crate::hand_over::Successor;
use quorum_protocol::Instant;
use quorum_protocol::times::Times;
use std::time::Duration;

/// A request whose term waits for the program to stop its work.
pub(super) struct RequestedHandOver {
    pub(super) successor: Successor,
    /// When the program's time to stop is over.
    due_at: Instant,
    pub(super) is_leader_dropped: bool,
}

impl RequestedHandOver {
    /// Starts the wait. `lost` must have fired by `now`.
    pub(super) fn new(successor: Successor, now: Instant, times: &Times) -> Self {
        Self {
            successor,
            due_at: now + times.stop_time + times.lateness,
            is_leader_dropped: false,
        }
    }

    /// Returns what the program learns from `lost`.
    pub(super) fn reason(successor: Successor) -> Error {
        let to = successor.map_or_else(String::new, |node| format!(" to node {node}"));
        Error::not_leader(format!("an operator has asked for a hand-over{to}"))
    }

    pub(super) fn time_left(&self, now: Instant) -> Duration {
        self.due_at.saturating_since(now)
    }

    /// Returns whether the log may be parked although the program has not resigned.
    pub(super) fn allows_mark(&self, now: Instant) -> bool {
        self.is_leader_dropped && now >= self.due_at
    }
}
