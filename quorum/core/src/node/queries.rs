//! What a driver asks about a node's peers, thaws and mounts.

use super::Node;
use crate::Instant;
use crate::ids::{NodeNumber, Position};
use crate::level::Level;
use crate::views::Subset;

impl Node {
    /// Returns the level of each node that has reported one.
    pub fn reported_levels(&self) -> impl Iterator<Item = (NodeNumber, Level)> {
        self.levels.iter().map(|(peer, level)| (*peer, *level))
    }

    /// Returns the nodes to which this one has a replication connection.
    pub fn connected_nodes(&self) -> impl Iterator<Item = NodeNumber> {
        self.links.iter().copied()
    }

    /// Returns whether all nodes' promises show that no group has left this node, although the
    /// quorum disk is unresponsive.
    #[must_use]
    pub fn thaws_on_promises(&self, now: Instant) -> bool {
        now < self.membership.thaws_until()
    }

    /// Returns whether those promises let one assignment continue.
    #[must_use]
    pub fn may_thaw(&self, now: Instant, group: &str, assignment: Position) -> bool {
        self.runner.may_thaw(now, group, assignment)
    }

    /// Returns whether a mount of the quorum disk may appear on this host without another term. A
    /// new arbiter must then treat the host as having old writes. The node may learn late that its
    /// term is over, and a restarted service does not know yet what the monitors are doing.
    #[must_use]
    pub fn may_mount_quorum_disk(&self) -> bool {
        let is_unknown = self.runner.is_awaiting_inventory() && !self.boot.is_fresh();
        let mut groups = self.views().groups_in(Subset::OnQuorumDisk);
        groups.any(|group| {
            self.term.is_some()
                || is_unknown && group.node() == self.name_of(self.me)
                || self.runner.may_be_mounting_quorum_disk(&group.name)
        })
    }
}
