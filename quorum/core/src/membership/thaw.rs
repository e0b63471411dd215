//! Lets frozen groups continue while the quorum disk is still unresponsive.
//!
//! [Promises](super::promises) bind every future owner, but say nothing about the time in which a
//! lease had lapsed. A former owner therefore allows a thaw only if no group can have moved then:
//!
//! * Every node has promised, and the former owner's epoch is the highest that it has seen. Another
//!   owner would have begun a higher one before it moved anything.
//! * Each promise comes from an incarnation that already promised under a valid proof. A later one
//!   may have forgotten an epoch of its own.
//! * The thawing node has applied everything that the former owner has begun to write. An
//!   unanswered write may have moved a group, which the next owner would let start at once.
//!
//! `quorum/sim/tests/thaw_model.rs` has a counterexample for each. The permission is a grant with a
//! position but no proof, which older programs take for time alone.

use super::Membership;
use super::datagram::Datagram;
use crate::Instant;
use crate::ids::Position;

impl Membership {
    /// Records a promise that shows that its sender has not led the cluster since this term began.
    pub(super) fn record_unbroken_promise(
        &mut self,
        now: Instant,
        reply: &Datagram,
        asked: Instant,
    ) {
        let Some(term) = self
            .term
            .as_mut()
            .filter(|term| term.epoch == Some(reply.epoch))
        else {
            return;
        };
        let is_proved = !term.over && now < term.proof + self.times.arbitration.self_stop;
        match term.unbroken.get_mut(&reply.from) {
            Some((incarnation, last)) if *incarnation == reply.incarnation => {
                *last = asked.max(*last);
            }
            _ if is_proved => {
                term.unbroken.insert(reply.from, (reply.incarnation, asked));
            }
            _ => {}
        }
    }

    /// Returns the position that a replica needs for a thaw under a lease that counts from `since`,
    /// if this node is a former owner that may allow one.
    pub(super) fn thaw_position(&self, since: Instant) -> Option<Position> {
        let term = self
            .term
            .as_ref()
            .filter(|term| term.over && term.epoch == Some(self.epoch))?;
        let has_promised = |node| term.unbroken.get(node).is_some_and(|(_, at)| *at >= since);
        let mut others = self.nodes.keys().filter(|node| **node != self.me);
        others.all(has_promised).then_some(term.begun)
    }

    /// Allows thaws until `end`, if the local replica has reached `position`.
    pub(super) fn allow_thawing(&mut self, position: Option<Position>, end: Instant) {
        if position.is_some_and(|position| position <= self.applied) {
            self.grants.allow_thawing_until(end);
        }
    }

    /// Returns until when promises let this node thaw its groups.
    pub(crate) fn thaws_until(&self) -> Instant {
        let until = self.grants.thaws_until();
        let is_barred = || {
            !self.nodes.contains_key(&self.me)
                || self.lacks_the_latest_disk()
                || self.is_fenced(self.me)
        };
        if until == Instant::ZERO || is_barred() {
            Instant::ZERO
        } else {
            until
        }
    }
}
