//! Limits how often the nodes of a large cluster run their periodic checks.
//!
//! Several checks visit every node, and a node may wake for a packet from each peer. Running them
//! on every wake-up would take time quadratic in the number of nodes.

use quorum_core::Instant;
use quorum_core::membership::Role;
use quorum_core::node::Node;
use quorum_net::comms::SMALL_CLUSTER_NODES_MAX;
use std::time::Duration;

/// Interval between the checks while only heartbeats arrive.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);

/// Shortest interval between the checks, unless the node's role changes.
const BUSY_INTERVAL: Duration = Duration::from_millis(90);

/// Tracks whether anything but heartbeats has happened.
#[derive(Default)]
pub(super) struct Routine {
    checked_at: Instant,
    role: Option<Role>,
    has_unchecked_news: bool,
    has_unobserved_news: bool,
}

impl Routine {
    /// Records an event or an output other than a heartbeat.
    pub(super) const fn interrupt(&mut self) {
        (self.has_unchecked_news, self.has_unobserved_news) = (true, true);
    }

    /// Returns whether the checks are due, in which case the caller must run them.
    pub(super) fn take_due(&mut self, node: &Node, at: Instant) -> bool {
        let interval = if self.has_unchecked_news || !node.lease().acts(at) {
            BUSY_INTERVAL
        } else {
            IDLE_INTERVAL
        };
        let role = Some(node.role(at));
        let is_due = at >= self.checked_at + interval
            || node.views().nodes.len() <= SMALL_CLUSTER_NODES_MAX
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
