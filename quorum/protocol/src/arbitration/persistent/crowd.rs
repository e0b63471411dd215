//! Limits the number of challengers in a large cluster whose nodes cannot reach each other.
//!
//! After a switch fails, every node contends. The owner could not remove that many keys in one
//! round. A challenger without a majority therefore does not register while two others are waiting
//! whose [marks](super::super::KeyMarks) are at least as good as its own.
//!
//! A key holds a challenger back only once, because the node that registered it may be dead.

use super::super::KeyParts;
use super::{Key, KeyOwner, Persistent, PersistentState, Phase};

/// Number of waiting challengers at which another one does not register.
const RIVALS_MAX: usize = 2;

impl Persistent {
    /// Rests for one challenge wait if enough other challengers are registered. Returns whether it
    /// does.
    pub(super) fn rest_if_crowded(&mut self, state: &PersistentState) -> bool {
        let own = self.serials.marks();
        let holder = state.reservation.and_then(|held| held.key);
        let may_hold = holder.is_some_and(|key| self.owner_of(key) == KeyOwner::OwnNode);
        if !own.avoids_crowds() || may_hold {
            return false;
        }
        let is_rival = |key: &Key| {
            Some(*key) != holder
                && matches!(self.owner_of(*key), KeyOwner::Peer(_))
                && KeyParts::decode(*key).is_some_and(|parts| parts.marks().includes(own))
        };
        let keys = state.registrations.iter().map(|one| one.key);
        let rivals = keys.filter(is_rival).collect();
        let known = std::mem::replace(&mut self.rivals, rivals);
        if self.rivals.difference(&known).count() < RIVALS_MAX {
            return false;
        }
        let config = &self.dispatch.config;
        let mut until = self.dispatch.now + config.times.challenge_wait;
        // The first rest and a challenge must fit into one turn. The next turn has a new arbiter,
        // which would wait for the same dead keys again.
        if !known.is_empty() {
            until = until + config.rechallenge_delay();
        }
        self.phase = Phase::Resting { until };
        true
    }
}
