//! Handles divergence between the quorum disk and a replica, where each has changes that the other
//! lacks.
//!
//! ```text
//!   the claimed log contradicts any replica       ──► release the disk, and retry later
//!   the owner finds a member's replica divergent  ──► the member keeps it and runs nothing by it
//! ```
//!
//! Divergence occurs when the quorum disk is replaced with an older image and the cluster continues
//! from that image. Keeping either history loses changes made by operators, so only an operator may
//! choose. [`Node::take_log`] keeps the disk's log. A recovery keeps a replica.

use super::local_replica::LocalReplica;
use super::{Event, Node, Now, Output};
use crate::Instant;
use crate::ids::{NodeNumber, Position};
use crate::update::{Contradiction, Found, ReplicaMismatch};

impl Node {
    /// Returns the divergence that an operator must resolve, if any.
    #[must_use]
    pub const fn contradiction(&self) -> Option<Contradiction> {
        self.contradiction
    }

    /// Returns whether the replica has reached the position of a valid lease. One that was set aside
    /// has not, until it has the owner's state.
    #[must_use]
    pub fn has_current_replica(&self, now: Instant) -> bool {
        self.lease.acts(now) && self.replica().position().epoch >= self.membership.highest_epoch()
    }

    /// Gives up the disk without writing or leading, because its log contradicts a replica.
    pub(super) fn refuse_log(&mut self, now: Now, found: Contradiction) {
        if self.contradiction.replace(found) != Some(found) {
            self.push(Output::Event(Event::Found(Found::Contradicts(found))));
        }
        self.membership.record_yield_intent();
        self.give_up_ownership(
            now,
            "the quorum disk and a replica of the database have diverged",
        );
    }

    /// Handles the owner's notice that the local replica contradicts the log.
    pub(super) fn on_contradiction(&mut self, log: Position) {
        let found = Contradiction {
            log,
            replica: self.replica().position(),
            node: self.me,
        };
        if self.contradiction.replace(found) != Some(found) {
            self.push(Output::Event(Event::Found(Found::Contradicts(found))));
        }
    }

    /// Returns whether the replica on `node` names the same quorum disk as the local one.
    pub(crate) fn knows_same_disk(&self, node: NodeNumber) -> bool {
        self.membership.disk_known_by(node) == Some(self.views.views.cluster.disk_since)
    }

    /// Clears the contradiction once either of the conflicting histories is gone.
    pub(super) fn clear_resolved_contradiction(&mut self) {
        self.contradiction = self.contradiction.filter(|found| {
            let mut others = self.membership.others();
            let is_there = found.node == self.me && found.replica == self.views.position
                || others.any(|other| other.node == found.node && other.applied == found.replica);
            let is_settled = self.is_ordering() && found.node == self.me;
            is_there && !is_settled
        });
    }

    /// Resolves a divergence in favour of the quorum disk, at an operator's request. The local
    /// replica is set aside and preserved.
    pub fn take_log(&mut self, now: Now) {
        if let LocalReplica::Follower(replica) = &mut self.local_replica
            && self
                .contradiction
                .is_some_and(|found| found.node == self.me)
        {
            let aside = replica.reset(ReplicaMismatch::LogHasLost);
            self.contradiction = None;
            self.reported_to = None;
            self.set_replica_aside(now, aside);
            self.membership.restart_discovery(now.at);
        }
        self.propagate_outputs(now);
    }
}
