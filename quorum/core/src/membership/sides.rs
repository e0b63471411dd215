//! The sides of a partition, as this node sees them.
//!
//! A node is on a challenger's side if it acknowledges the challenger and, like the challenger,
//! gets no grants. An owner's side consists of its members. In both cases, packets must pass in
//! both directions. Otherwise two nodes on one-way links could each count a majority, and the disk
//! would pass back and forth.
//!
//! These rules do not work under SCSI-2, which has no reservation keys to carry the result.

use super::{AnnouncedState, Membership, NodeStanding};
use crate::Instant;
use crate::ids::{Mode, NodeNumber};

impl Membership {
    /// Returns whether keys can carry the marks of a side, which SCSI-2 has no room for.
    pub(crate) fn uses_partition_rules(&self) -> bool {
        self.times.mode == Mode::Persistent
    }

    /// The nodes on this node's side, including itself.
    pub(crate) fn nodes_on_own_side(&self) -> impl Iterator<Item = NodeNumber> {
        let others = self.peers.keys().copied();
        let others = others.filter(|node| self.is_counted(*node) && self.is_on_this_side(*node));
        [self.me].into_iter().chain(others)
    }

    /// Whether this node's side has more than half of all nodes.
    pub(crate) fn has_majority(&self) -> bool {
        let all = self.nodes.keys().filter(|node| self.is_counted(**node));
        self.uses_partition_rules() && self.nodes_on_own_side().count() * 2 > all.count()
    }

    /// Whether the owner has fallen silent, and the other nodes are enough to form a better side
    /// than this node's.
    pub(crate) fn may_have_unseen_rivals(&self) -> bool {
        let all = self.nodes.keys().filter(|node| self.is_counted(**node));
        self.succession.is_owner_silent() && all.count() > 2
    }

    /// Whether the peers that may be on another side are more than half of all nodes.
    pub(crate) fn is_majority_silent(&self, now: Instant) -> bool {
        let all = self.nodes.keys().filter(|node| self.is_counted(**node));
        self.uses_partition_rules() && self.silent_peers_since(now).count() * 2 > all.count()
    }

    /// For each peer that is silent without having left, the time at which it was suspected. That
    /// is `now` for one that is only late, because with long heartbeat intervals other connections
    /// time out first.
    pub(crate) fn silent_peers_since(&self, now: Instant) -> impl Iterator<Item = Instant> {
        let (time, silence_max) = (self.listen_clock.time(), 2 * self.times.heartbeat);
        self.peers.iter().filter_map(move |(node, peer)| {
            let since = match peer.is_heard {
                true => (time.since(peer.last_seen_at()) > silence_max).then_some(now),
                false => Some(peer.since),
            };
            since.filter(|_| peer.says != AnnouncedState::Leaves && self.is_counted(*node))
        })
    }

    fn is_counted(&self, node: NodeNumber) -> bool {
        self.nodes.get(&node) != Some(&NodeStanding::Expelled)
    }

    fn is_on_this_side(&self, node: NodeNumber) -> bool {
        if self.ownership().is_none() {
            return self.lacks_an_owner_too(node);
        }
        // Keep counting a lost member for one more defence interval, so that the owner does not
        // lose the disk over a few dropped packets.
        let grace = self.times.arbitration.defend_interval;
        let member_at = self.peers.get(&node).and_then(|peer| peer.member_at);
        member_at.is_some_and(|at| self.listen_clock.time().since(at) <= grace)
    }

    /// Returns whether the peer acknowledges this node's heartbeats and, like this node, lacks an
    /// owner. A peer that has missed its owner's last lease grant counts as lacking an owner.
    pub(super) fn lacks_an_owner_too(&self, node: NodeNumber) -> bool {
        let lacks = self.peers.get(&node).is_some_and(|peer| {
            let lacks = match peer.says {
                AnnouncedState::Seeks
                | AnnouncedState::Waits
                | AnnouncedState::Parked
                | AnnouncedState::GaveWay
                | AnnouncedState::CannotWrite
                | AnnouncedState::Overdue(_) => true,
                AnnouncedState::Follows(_) | AnnouncedState::Owns(_) | AnnouncedState::Leaves => {
                    false
                }
            };
            peer.reachable && lacks
        });
        lacks && self.is_heard_by(node)
    }
}
