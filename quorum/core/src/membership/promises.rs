//! A silent disk stops no service: how all nodes together give time that the disk cannot give.
//!
//! An owner's heartbeat is a question to every other node. The answer is a promise: *if I ever take the disk, I count the
//! leases under earlier owners from now on*. When every node of the database has promised, nobody can count a lease from
//! before the question. So what runs may go on for a lease from then on, as if the disk had answered.
//!
//! That gives time, and nothing else. Nothing is started, read or written by it.
//!
//! A disk with a volatile cache can forget that a node was evicted. That node could then take the disk without ever having promised
//! anything. So promises give no time while the removal of a node may still be in such a cache.

use super::datagram::{Body, Heard, Promise};
use super::{Guard, Membership, NodeStanding};
use crate::Instant;
use crate::ids::NodeNumber;
use std::time::Duration;

/// A disk that ignores flushes has written its cache back after this time. Linux does so after 30 to 35 s.
const WRITTEN_BACK: Duration = Duration::from_mins(1);

impl Membership {
    /// An owner asks, or one whose disk is silent.
    pub(super) fn promise(&mut self, now: Instant, to: NodeNumber, answers: Heard) {
        // An owner's book is made, and would not change by a promise.
        if self.ownership().is_some() && self.stands(Guard::OwnersPromiseNothing) {
            return;
        }
        self.promised = Some(now);
        self.send(to, Body::Promise(Promise { answers }));
    }

    /// A node has promised.
    pub(super) fn promised(&mut self, from: NodeNumber, promise: &Promise) {
        if promise.answers.life != self.life && self.stands(Guard::PromiseNamesLife) {
            return;
        }
        let asked = self.beats.sent_at(promise.answers.number);
        let (Some(term), Some(asked)) = (&mut self.term, asked) else {
            return;
        };
        let last = term.answered.entry(from).or_insert(asked);
        *last = asked.max(*last);
        if let Some(since) = self.promised_by_all() {
            self.grants.run_until(since + self.times.lease);
        }
    }

    /// When the question was sent that every other node has answered, or a later one. None when one is missing.
    ///
    /// A later promise contains the earlier one, so it need not be the same question.
    pub(super) fn promised_by_all(&self) -> Option<Instant> {
        let term = self.term.as_ref()?;
        let all = self.stands(Guard::EveryNodeAnswers);
        let asked = |(node, standing): &(&NodeNumber, &NodeStanding)| {
            **node != self.me && (all || **standing != NodeStanding::Expelled)
        };
        // Without any other node the question is answered when it is asked.
        let asked_last = self.beats.latest()?;
        let is_recent = |removed_at: Instant| asked_last < removed_at + WRITTEN_BACK;
        if self.removed_at.is_some_and(is_recent) && self.stands(Guard::RemovedNodesAreMissed) {
            return None;
        }
        let mut others = self.nodes.iter().filter(asked);
        others.try_fold(asked_last, |since, (node, _)| {
            Some(since.min(*term.answered.get(node)?))
        })
    }
}
