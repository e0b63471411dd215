//! Limits the heartbeats that the nodes of a [star](super::star) send to peers that do not respond.
//!
//! A slow peer looks like a failed one. If every node tried every such peer in each interval, the
//! traffic would grow with the square of the cluster's size, and would keep those peers slow. A node
//! that has lost its owner therefore tries them in rotation.
//!
//! A failover does not wait for the rotation: the first call of each turn goes to all nodes, and so
//! does every call of the first two in line and of a caller that half of the nodes defer to.

use super::Membership;
use super::peers::Peer;
use super::succession::CONTENDERS_MAX;
use crate::ids::NodeNumber;
use std::time::Duration;

/// Number of heartbeats to silent peers in each interval, shared by all nodes.
const CLUSTER_BUDGET: usize = 128;

impl Membership {
    fn share_of_budget(&self) -> usize {
        CLUSTER_BUDGET.div_ceil(self.nodes.len().max(1))
    }

    /// Returns the longest time by which the rotation delays a heartbeat.
    pub(super) fn rotation_delay(&self) -> Duration {
        let intervals = self.peers.len().saturating_sub(1) / self.share_of_budget();
        self.times.heartbeat * u32::try_from(intervals).unwrap_or(u32::MAX)
    }

    /// Returns how many silent peers this node may try in this interval, or `None` for all.
    fn silent_peer_limit(&self) -> Option<usize> {
        // A node that has just booted must find the owner before its discovery ends.
        if self.term.is_some() || self.star.owner_roster_at.is_none() {
            return None;
        }
        if !self.calls.is_calling() {
            return Some(self.share_of_budget());
        }
        let defers = |peer: &&Peer| peer.reachable && peer.calling_since.is_none();
        let deferring = self.peers.values().filter(defers).count();
        (self.rank() >= CONTENDERS_MAX).then(|| self.share_of_budget() + deferring)
    }

    /// Removes the silent peers whose turn comes in a later interval.
    pub(super) fn limit_silent_recipients(&mut self, recipients: &mut Vec<NodeNumber>) {
        let Some(limit) = self.silent_peer_limit() else {
            return;
        };
        let is_silent = |node: &mut NodeNumber| {
            Some(*node) != self.last_owner()
                && self.peers.get(node).is_some_and(|peer| !peer.reachable)
        };
        if recipients.len() <= limit {
            return;
        }
        let mut silent: Vec<NodeNumber> = recipients.extract_if(.., is_silent).collect();
        // Each node starts after its own number, so that they do not all try the same peers.
        let last = self.star.last_silent_recipient.unwrap_or(self.me);
        silent.sort_by_key(|node| (*node <= last, *node));
        silent.truncate(limit);
        self.star.last_silent_recipient = silent.last().copied();
        recipients.extend(silent);
    }
}
