//! Keeps groups running while the quorum disk is unresponsive, by unanimous agreement of the nodes.
//!
//! An owner's heartbeat requests a promise from every other node: *if I ever take the disk, I count
//! earlier owners' leases from now*. Once every node in the database has promised, any new owner
//! must wait for at least one lease duration after the request. Running groups may therefore
//! continue for that long, as if the disk had responded. A node that is [absent](super::absence) is
//! excused from its promise for a limited time.
//!
//! `Promise` replies only extend the time for which running groups may continue. They do not allow
//! a node to start groups, read or write. A [thaw](super::thaw) has further conditions.
//!
//! A disk with a volatile cache can lose the record of a node's eviction. The evicted node could
//! then take the disk without having sent a `Promise`. Promises therefore extend no lease while an
//! eviction record may still be in the disk's cache.

use super::datagram::{Body, Datagram, HeartbeatId, Promise};
use super::{Guard, Membership, NodeStanding};
use crate::Instant;
use crate::ids::NodeNumber;
use std::time::Duration;

/// Time after which a disk that ignores flushes is assumed to have written back its cache. Linux
/// does so after 30 to 35 s.
pub(crate) const WRITE_BACK_DELAY: Duration = Duration::from_mins(1);

impl Membership {
    /// Replies to a promise request from an owner, or from a former owner whose disk is
    /// unresponsive.
    pub(super) fn send_promise(&mut self, now: Instant, to: NodeNumber, answers: HeartbeatId) {
        // An owner cannot promise to wait for another owner's leases, because it has already built
        // its lease table.
        if self.ownership().is_some() && self.is_enabled(Guard::OwnersPromiseNothing) {
            return;
        }
        self.promised = Some(now);
        self.send(to, Body::Promise(Promise { answers }));
    }

    /// Handles a peer's promise.
    pub(super) fn on_promise(&mut self, now: Instant, reply: &Datagram, promise: &Promise) {
        if promise.answers.incarnation != self.incarnation
            && self.is_enabled(Guard::PromiseNamesIncarnation)
        {
            return;
        }
        let asked = self.beats.sent_at(promise.answers.number);
        let (Some(term), Some(asked)) = (&mut self.term, asked) else {
            return;
        };
        let last = term.answered.entry(reply.from).or_insert(asked);
        *last = asked.max(*last);
        self.record_unbroken_promise(now, reply, asked);
        // In a star, the promises are evaluated once for each beat.
        if !self.is_star() {
            self.extend_own_lease();
        }
    }

    /// Lets this node's own groups continue for as long as the promises allow.
    pub(super) fn extend_own_lease(&mut self) {
        if let Some(since) = self.promised_by_all() {
            self.use_promises(since);
        }
    }

    /// Extends this node's lease, because all nodes have promised or are excused at `since`.
    pub(super) fn use_promises(&mut self, since: Instant) {
        let end = since + self.times.lease;
        self.grants.allow_running_until(end);
        self.allow_thawing(self.thaw_position(since), end);
    }

    /// Returns whether promises would keep the groups running if this owner had no more proofs.
    pub(crate) fn has_all_promises(&self, now: Instant) -> bool {
        self.promised_by_all()
            .is_some_and(|since| now < since + self.times.lease / 2)
    }

    /// Returns the latest time for which every other node has promised or is excused. A later
    /// promise implies all earlier ones, so the nodes may have replied to different requests.
    pub(super) fn promised_by_all(&self) -> Option<Instant> {
        let term = self.term.as_ref()?;
        let all = self.is_enabled(Guard::EveryNodeAnswers);
        let asked = |(node, standing): &(&NodeNumber, &NodeStanding)| {
            **node != self.me && (all || **standing != NodeStanding::Expelled)
        };
        // With no other nodes, a request succeeds as soon as it is sent.
        let asked_last = self.beats.latest()?;
        let is_recent = |removed_at: Instant| asked_last < removed_at + WRITE_BACK_DELAY;
        if self.removed_at.is_some_and(is_recent) && self.is_enabled(Guard::RemovedNodesAreMissed) {
            return None;
        }
        let mut others = self.nodes.iter().filter(asked);
        others.try_fold(asked_last, |since, (node, _)| {
            let promised = term.answered.get(node).copied();
            Some(since.min(promised.max(self.excused_until(*node))?))
        })
    }
}
