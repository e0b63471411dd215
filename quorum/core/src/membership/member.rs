//! How a member handles a grant.

use super::datagram::{Age, Grant};
use super::{Guard, Membership};
use crate::Instant;
use crate::database::EpochStart;
use crate::ids::NodeNumber;

impl Membership {
    /// Records the start of the local replica's last epoch.
    pub(crate) fn set_last_epoch(&mut self, start: Option<&EpochStart>) {
        self.epoch_owner = start.map(|start| (start.number, start.owner));
    }

    /// Returns whether another node than `from` began the replica's epoch with the grant's number.
    /// A restored disk has then repeated that number, and the two positions cannot be compared.
    fn is_of_another_history(&self, from: NodeNumber, grant: &Grant) -> bool {
        let both = self.epoch_owner.zip(grant.position);
        both.is_some_and(|((epoch, owner), position)| epoch == position.epoch && owner != from)
    }

    /// Handles an owner's reply to a heartbeat. The lease starts at the heartbeat's send time, and
    /// is shortened by the age of the owner's proof of disk ownership.
    pub(super) fn on_grant(&mut self, now: Instant, from: NodeNumber, grant: &Grant) {
        let mine = grant.answers.incarnation == self.incarnation
            || !self.is_enabled(Guard::GrantNamesIncarnation);
        if !mine || self.leaving {
            return;
        }
        let Some(sent) = self.beats.sent_at(grant.answers.number) else {
            return;
        };
        if !self.is_of_another_history(from, grant) {
            self.extend_lease(now, sent, grant);
        }
        if let Some(proof) = grant.proof {
            self.on_owner_grant(now, from, proof);
        }
    }

    fn extend_lease(&mut self, now: Instant, sent: Instant, grant: &Grant) {
        let begins = if self.is_enabled(Guard::TimeBeginsAtSending) {
            sent
        } else {
            now
        };
        let aged = self.is_enabled(Guard::AgeIsTakenOff);
        let lease = self.times.lease;
        let end = |age: Age| {
            let age = if aged {
                age.span()
            } else {
                std::time::Duration::ZERO
            };
            begins + lease.saturating_sub(age)
        };
        self.grants.allow_running_until(end(grant.runs));
        if grant.proof.is_none() {
            self.allow_thawing(grant.position, end(grant.runs));
        }
        if let (Some(proof), Some(position)) = (grant.proof, grant.position) {
            // The right to start groups must not outlast the right to run them.
            let acts = end(proof).min(end(grant.runs));
            if position <= self.applied || !self.is_enabled(Guard::OwnPositionIsApplied) {
                self.grants.allow_acting_until(acts);
            } else {
                self.grants.queue_acting_grant(now, position, acts);
            }
        }
    }
}
