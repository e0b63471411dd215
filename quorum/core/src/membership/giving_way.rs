//! Tracks the nodes that have given way because they could not write the log.
//!
//! Only the holder of a disk can test a write, so the nodes try one after another. A node that
//! gives way announces it, and every node adds it to the current *round*. The nodes of a round let
//! the others contend first, and do not give way again. The last holder therefore keeps the disk
//! and grants leases until the round expires.
//!
//! Safety does not depend on rounds: to the disk, giving way looks like a crash, and to the leases
//! like an unresponsive disk.

use super::listen_clock::ListenTime;
use super::succession::CONTENDERS_MAX;
use super::{Membership, NodeStanding, Suspicion};
use crate::Instant;
use crate::ids::NodeNumber;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a round lasts after the last node has joined it, in leases: a minute by default.
const ROUND_LEASES: u32 = 25;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Round {
    tried: BTreeSet<NodeNumber>,
    /// When a node was last added to `tried`.
    grew_at: ListenTime,
    /// Whether this node's heartbeats say that it has given way.
    pub(super) announces: bool,
    /// Whether this node leaves the disk to those that have not tried.
    pub(super) stands_back: bool,
}

impl Membership {
    /// Records that this node no longer defends the disk. It continues to ask for promises.
    pub(crate) fn give_way(&mut self, now: Instant) {
        self.advance_listen_clock(now);
        if let Some(term) = &mut self.term {
            term.end();
        }
        self.wait_for_owner(Duration::ZERO);
        (self.succession.suspected, self.round.announces) = (true, true);
        self.add_to_round(self.me);
        self.send_heartbeats(now, None);
        self.reevaluate(now);
    }

    pub(super) fn on_peer_gave_way(&mut self, peer: NodeNumber) {
        self.add_to_round(peer);
        if self.last_owner() == Some(peer) {
            self.suspect_owner(Suspicion::CannotWrite);
        }
    }

    fn add_to_round(&mut self, node: NodeNumber) {
        if self.round.tried.insert(node) {
            self.round.grew_at = self.listen_clock.time();
            self.round.stands_back = self.has_given_way(self.me);
        }
    }

    pub(crate) fn has_given_way(&self, node: NodeNumber) -> bool {
        self.round.tried.contains(&node)
    }

    /// Returns whether any node has given way recently.
    pub(crate) fn is_in_round(&self) -> bool {
        !self.round.tried.is_empty()
    }

    pub(crate) fn end_round(&mut self) {
        self.round = Round::default();
    }

    /// Ends a round that has expired. The holder does so last, so that the others do not count its
    /// next announcement towards the old round.
    pub(crate) fn expire_round(&mut self, holds_disk: bool) {
        let age = self.listen_clock.time().since(self.round.grew_at);
        if age >= self.times.lease * (ROUND_LEASES + u32::from(holds_disk)) {
            self.end_round();
        }
    }

    /// Returns whether `peer` lets this node contend first.
    pub(super) fn stands_back_for_this_node(&self, peer: NodeNumber) -> bool {
        self.has_given_way(peer) && !self.has_given_way(self.me)
    }

    /// Iterates over the reachable peers that are allowed to take the disk.
    pub(crate) fn possible_successors(&self) -> impl Iterator<Item = NodeNumber> {
        let peers = self.peers.iter().filter(|(_, peer)| peer.takes_part());
        peers.map(|(node, _)| *node).filter(|node| {
            self.nodes.get(node) == Some(&NodeStanding::Full)
                && self.has_disk(*node)
                && !self.is_fenced(*node)
        })
    }

    /// Decides whether this node still stands back. Once it contends, it continues until there is
    /// an owner or another node gives way.
    pub(super) fn update_round(&mut self, now: Instant) {
        if !self.has_given_way(self.me) {
            return;
        }
        if self.followed_owner().is_some() {
            (self.round.stands_back, self.round.announces) = (true, false);
        } else if self.ownership().is_some() || !self.may_wait_for_others(now) {
            (self.round.stands_back, self.round.announces) = (false, false);
        }
    }

    fn may_wait_for_others(&self, now: Instant) -> bool {
        let untried = self
            .possible_successors()
            .filter(|node| !self.has_given_way(*node));
        let turns = u32::try_from(untried.count().div_ceil(CONTENDERS_MAX)).unwrap_or(0);
        let since = self.succession.deadline().max(self.round.grew_at);
        let waited = self.listen_clock.time().since(since);
        // If a promise is missing, only a new proof keeps the groups running.
        let lease = self.lease();
        let is_urgent = lease.runs(now) && !lease.runs(now + self.times.lease / 3);
        turns > 0 && waited < self.times.turn() * (turns + 1) && !is_urgent
    }
}
