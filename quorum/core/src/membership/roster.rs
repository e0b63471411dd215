//! Rosters: how a node in a [star](super::star) learns about peers that do not send to it.
//!
//! The owner and the callers exchange heartbeats with every node, and send what they see with each
//! heartbeat. A roster contains only its sender's own observations, so entries cannot circulate.
//!
//! No lease depends on a roster. A node without an owner does not trust a roster's omissions either:
//! it sends its own heartbeats to every peer that no recent roster lists.

use super::Membership;
use super::listen_clock::ListenTime;
use super::peers::{Peer, PeerStatus};
use crate::ids::NodeNumber;
use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};
use std::time::Duration;

/// A set with one bit for each node number. Trailing zero bytes are not encoded.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct NodeSet([u8; 32]);

impl NodeSet {
    fn insert_if(&mut self, node: NodeNumber, condition: bool) {
        self.0[usize::from(node.0 / 8)] |= u8::from(condition) << (node.0 % 8);
    }

    fn contains(&self, node: NodeNumber) -> bool {
        self.0[usize::from(node.0 / 8)] & (1 << (node.0 % 8)) != 0
    }
}

impl FromIterator<NodeNumber> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeNumber>>(nodes: I) -> Self {
        let mut set = Self::default();
        for node in nodes {
            set.insert_if(node, true);
        }
        set
    }
}

impl<C> Encode<C> for NodeSet {
    fn encode<W: encode::Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), encode::Error<W::Error>> {
        let last = self.0.iter().rposition(|byte| *byte != 0);
        encoder.bytes(&self.0[..last.map_or(0, |at| at + 1)])?.ok()
    }
}

impl<C> Decode<'_, C> for NodeSet {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Self, decode::Error> {
        let (bytes, mut set) = (decoder.bytes()?, Self::default());
        let Some(used) = set.0.get_mut(..bytes.len()) else {
            return Err(decode::Error::message("a set of nodes is too long"));
        };
        used.copy_from_slice(bytes);
        Ok(set)
    }
}

/// The peers whose heartbeats reach the sender, and their states.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub(super) struct Roster {
    #[n(0)]
    pub(super) reachable: NodeSet,
    #[n(1)]
    pub(super) members: NodeSet,
    #[n(2)]
    pub(super) waiting: NodeSet,
    #[n(3)]
    pub(super) left: NodeSet,
    /// The members that receive no changes.
    #[n(4)]
    pub(super) lagging: NodeSet,
}

/// A peer's entry in the last roster that listed it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Listing {
    by: NodeNumber,
    pub(super) at: ListenTime,
    pub(super) status: PeerStatus,
    is_lagging: bool,
}

impl Membership {
    pub(super) fn roster(&self) -> Roster {
        let owns = self.ownership().is_some();
        let mut roster = Roster::default();
        for (node, peer) in self.peers.iter().filter(|(_, peer)| peer.reachable) {
            let status = peer.direct_status(owns);
            roster.reachable.insert_if(*node, true);
            roster.members.insert_if(*node, status.is_member);
            roster.waiting.insert_if(*node, status.waits);
            roster.left.insert_if(*node, status.has_left);
        }
        if owns {
            roster.lagging = self.star.lagging;
        }
        roster
    }

    /// Applies a roster. A member accepts only its owner's, and an owner accepts none.
    pub(super) fn on_roster(&mut self, by: NodeNumber, roster: &Roster) {
        if let Some(sender) = self.peers.get_mut(&by) {
            sender.lists_this_node = roster.reachable.contains(self.me);
        }
        let (owner, at) = (self.followed_owner(), self.listen_clock.time());
        if self.ownership().is_some() || owner.is_some_and(|owner| owner != by) {
            return;
        }
        if owner.is_some() {
            self.star.owner_roster_at = Some(at);
        }
        for (node, peer) in &mut self.peers {
            if roster.reachable.contains(*node) {
                peer.listing = Some(Listing {
                    by,
                    at,
                    status: PeerStatus {
                        is_member: roster.members.contains(*node),
                        waits: roster.waiting.contains(*node),
                        has_left: roster.left.contains(*node),
                    },
                    is_lagging: roster.lagging.contains(*node),
                });
            } else {
                // A new sender may not have the peer's reply yet, so other senders' entries stay.
                peer.listing.take_if(|old| old.by == by || *node == by);
            }
        }
    }

    /// Returns how long a roster replaces this node's own heartbeats. That is long enough for the
    /// callers' rosters to follow the last roster of a failed owner.
    fn roster_lifetime(&self) -> Duration {
        self.times.suspicion() + self.times.heartbeat * 3
    }

    /// Returns how long a listed peer counts as reachable. This includes the time that it gets to
    /// reply to this node's own heartbeats.
    pub(super) fn listing_lifetime(&self) -> Duration {
        self.roster_lifetime() + self.times.member_loss_timeout()
    }

    /// Returns whether a recent roster makes heartbeats to this peer unnecessary.
    pub(super) fn is_covered_by_roster(&self, peer: &Peer) -> bool {
        let listed_at = peer.listing.map(|listing| listing.at);
        let latest = listed_at.max(self.star.owner_roster_at);
        latest.is_some_and(|at| self.listen_clock.time().since(at) <= self.roster_lifetime())
    }

    /// Returns whether this node has itself tried to reach every peer that it reports as
    /// unreachable.
    pub(crate) fn has_checked_unreachable_peers(&self) -> bool {
        // Two rotations, because a heartbeat may be lost.
        let (time, rotations) = (self.listen_clock.time(), self.rotation_delay() * 2);
        let now = self.listen_clock.instant_of(time);
        let is_checked =
            |peer: &Peer| peer.is_heard || now.saturating_since(peer.since) >= rotations;
        self.star.owner_roster_at.is_none_or(|at| {
            time.since(at) > self.listing_lifetime() + rotations
                && self.peers.values().all(is_checked)
        })
    }

    /// Sets the members that this owner's roster reports as receiving no changes.
    pub(crate) const fn set_lagging_members(&mut self, members: NodeSet) {
        self.star.lagging = members;
    }

    /// Iterates over the peers that the owner's roster reports as receiving no changes.
    pub(crate) fn listed_as_lagging(&self) -> impl Iterator<Item = NodeNumber> {
        let is_lagging = |peer: &Peer| peer.listing.is_some_and(|listing| listing.is_lagging);
        let peers = self.peers.iter();
        peers.filter_map(move |(node, peer)| is_lagging(peer).then_some(*node))
    }
}
