//! Tracks whether the term's key could leave the disk and return unnoticed.
//!
//! A lapsed term concludes from its key that no rival has held the disk. A REGISTER without an
//! answer spoils that evidence, because it may put the key back after a rival has removed it.
//! Nothing shows that such a command is gone for good, not even later answers on its path.
//!
//! But it can reach only its own nexus, whereas a rival removes the key from all of them. So any
//! other path is a *guarantor*: if it still has the key, the key has never left.
//!
//! Invariant: a path is a guarantor only if the disk has listed its registration separately from
//! those of all paths on which the key may return. Some disks keep one for several paths.

use super::verdict::count_registrations;
use super::{Answer, Key, PathId, Persistent, PersistentState, Phase, Reply, Verb};
use crate::arbitration::Guard;
use std::collections::BTreeSet;

/// What is known about the ways in which a key could return.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct ReturningKey {
    /// The key that the REGISTERs on `paths` carry.
    key: Option<Key>,
    paths: BTreeSet<PathId>,
    /// Paths of which no two share a registration.
    separate: BTreeSet<PathId>,
}

impl ReturningKey {
    fn paths_for(&self, key: Key) -> impl Iterator<Item = PathId> {
        let is_same = self.key == Some(key);
        self.paths.iter().copied().filter(move |_| is_same)
    }
}

impl Persistent {
    /// Records what a response shows about the ways in which this node's key could return.
    pub(super) fn observe_key(&mut self, path: PathId, verb: &Verb, answer: &Answer) {
        if let Answer::Done(Reply::State(state)) = answer {
            return self.find_separate_paths(state);
        }
        // Without a valid proof, even a confirmed REGISTER may have followed a rival's PREEMPT.
        let term = self.term();
        let is_unproved = term.is_some_and(|term| term.is_expired(&self.dispatch));
        let is_in_doubt = matches!(answer, Answer::OutcomeUnknown(_))
            || is_unproved && matches!(answer, Answer::Done(_));
        if let (Verb::Register { existing, new, .. }, Some(pauses)) = (verb, &mut self.pauses)
            && is_in_doubt
            && existing != new
            && *new == self.key
        {
            let returning = &mut pauses.returning;
            if std::mem::replace(&mut returning.key, *new) != *new {
                returning.paths.clear();
            }
            returning.paths.insert(path);
        }
    }

    fn find_separate_paths(&mut self, state: &PersistentState) {
        let (Some(pauses), Phase::Owning(owning)) = (&mut self.pauses, &self.phase) else {
            return;
        };
        // A path that may have the key, and is not known to, could account for one of them.
        let listed = count_registrations(state, owning.key);
        if listed < self.paths.count_that_may_have(owning.key) {
            return;
        }
        let separate = BTreeSet::from_iter(self.paths.registered_with(owning.key));
        if !separate.is_subset(&pauses.returning.separate) {
            pauses.returning.separate = separate;
        }
    }

    /// Returns the paths on which the key may return. `joining` has a REGISTER in flight.
    pub(super) fn returning_paths(&self, key: Key, joining: Option<PathId>) -> Vec<PathId> {
        let pauses = self.pauses.iter();
        let unanswered = pauses.flat_map(|it| it.returning.paths_for(key));
        unanswered.chain(joining).collect()
    }

    /// Returns the paths whose registration shows that the key has never left the disk.
    pub(super) fn guarantors(&self, key: Key, joining: Option<PathId>) -> Vec<PathId> {
        let returning = self.returning_paths(key, joining);
        let mut paths = self.paths.registered_with(key);
        if returning.is_empty() || !self.stands(Guard::KeyCannotReturn) {
            return paths;
        }
        let can = &self.capabilities;
        let is_separate = |path: &PathId| {
            let pauses = self.pauses.as_ref();
            pauses.is_some_and(|it| it.returning.separate.contains(path))
        };
        let may_share = can.host_registration
            || can.registers_several
            || self.has_confusable_paths
            || !returning.iter().all(is_separate);
        let may_vouch = !may_share && self.stands(Guard::ProtectionReturns);
        paths.retain(|path| may_vouch && is_separate(path) && !returning.contains(path));
        paths
    }
}
