//! Limits how often a node runs its periodic checks.
//!
//! Several checks visit every node, and a node may wake for a packet from each peer. Running them
//! on every wake-up would take time quadratic in the number of nodes. A small cluster does run
//! them on every wake-up, except during a burst of changes to application keys. Each such change
//! wakes the owner up to four times, and a client waits meanwhile.

use quorum_core::Instant;
use quorum_core::membership::Role;
use quorum_core::node::Node;
use quorum_net::comms::SMALL_CLUSTER_NODES_MAX;
use std::time::Duration;

/// Interval between the checks while only heartbeats arrive.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Shortest interval between the checks, unless the node's role changes.
const BUSY_INTERVAL: Duration = Duration::from_millis(90);

/// Interval between the checks of a small cluster during a burst, and the pause that ends a burst.
const BURST_INTERVAL: Duration = Duration::from_millis(10);

/// Tracks whether anything but heartbeats has happened.
#[derive(Default)]
pub(super) struct Routine {
    checked_at: Instant,
    burst_until: Instant,
    role: Option<Role>,
    has_unchecked_news: bool,
    has_unobserved_news: bool,
}

impl Routine {
    /// Records an event or an output other than a heartbeat.
    pub(super) const fn interrupt(&mut self) {
        (self.has_unchecked_news, self.has_unobserved_news) = (true, true);
    }

    /// Records that the replica has changed.
    pub(super) fn on_change(&mut self, at: Instant, only_application_keys: bool) {
        self.burst_until = if only_application_keys {
            at + BURST_INTERVAL
        } else {
            at
        };
    }

    fn is_deferred_by_burst(&self, at: Instant) -> bool {
        at < self.burst_until.min(self.checked_at + BURST_INTERVAL)
    }

    /// Returns whether the checks are due, in which case the caller must run them.
    pub(super) fn take_due(&mut self, node: &Node, at: Instant) -> bool {
        let interval = if self.has_unchecked_news || !node.lease().acts(at) {
            BUSY_INTERVAL
        } else {
            IDLE_INTERVAL
        };
        let role = Some(node.role(at));
        let is_small = node.views().nodes.len() <= SMALL_CLUSTER_NODES_MAX;
        let is_due = at >= self.checked_at + interval
            || (is_small && !self.is_deferred_by_burst(at))
            || self.role != role;
        if is_due {
            (self.checked_at, self.role, self.has_unchecked_news) = (at, role, false);
        }
        is_due
    }

    /// Returns whether anything has happened that the history must observe at once.
    pub(super) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_unobserved_news)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_defers_the_checks_for_one_interval_or_until_another_change() {
        let mut routine = Routine::default();
        let soon = routine.checked_at + BURST_INTERVAL / 2;
        assert!(!routine.is_deferred_by_burst(soon));
        routine.on_change(soon, true);
        assert!(routine.is_deferred_by_burst(soon));
        assert!(!routine.is_deferred_by_burst(routine.checked_at + BURST_INTERVAL));
        routine.on_change(soon, false);
        assert!(!routine.is_deferred_by_burst(soon));
    }
}
