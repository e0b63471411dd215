//! Puts an owner's key back where a [twin](super::twins) has swapped it for a canary.
//!
//! The disk does not reliably say which path has the canary, so each path tries. A
//! canary that no path can replace is left to the round, like any other key, even if it has the
//! reservation.

use super::super::keys::is_canary;
use super::verdict::{Verdict, evaluate};
use super::{
    Answer, Event, Key, KeyOwner, PathId, Persistent, PersistentState, Phase, Reply, Verb,
};
use scsi::reservation::ReservationType;
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct CanaryDefence {
    /// The generation at which each path last tried.
    tried_at: BTreeMap<PathId, u32>,
    /// The path whose try follows another path's read, if the last one does.
    stand_in: Option<PathId>,
    /// The last canary that was reported.
    reported: Option<Key>,
}

impl Persistent {
    /// Returns whether `verb` swaps a canary in or back. Neither changes which key a path should
    /// have, so the paths' records leave them out.
    pub(super) fn swaps_canary(&self, verb: &Verb) -> bool {
        let Verb::Register { existing, new, .. } = verb else {
            return false;
        };
        let is_reported = existing.is_some() && *existing == self.canary_defence.reported;
        // A canary that announces a withdrawal replaces no key.
        let swaps_in = existing.is_some() && new.is_some_and(is_canary);
        swaps_in || is_reported && matches!(self.phase, Phase::Owning(_))
    }

    /// Handles an owner's response if it concerns a canary, and returns whether it does.
    pub(super) fn defend_against_twin(
        &mut self,
        path: PathId,
        verb: &Verb,
        answer: &Answer,
    ) -> bool {
        if let Answer::Done(Reply::State(state)) = answer {
            // After a lapse, a twin may have held the disk before this canary.
            return !self.is_lapsed() && self.replace_canary(path, state);
        }
        if !self.swaps_canary(verb) {
            return false;
        }
        // A path that has not answered a read gets one try, or a dead one would block the round.
        let is_stand_in = self.canary_defence.stand_in == Some(path);
        let is_attention = matches!(answer, Answer::Attention(_));
        let has_tried = matches!(answer, Answer::Done(_) | Answer::Conflict { .. })
            || is_stand_in && !is_attention;
        if !has_tried {
            self.canary_defence.tried_at.remove(&path);
        }
        if has_tried || is_attention {
            self.restart_round();
        }
        true
    }

    /// Evaluates a state for an owner. A canary has the reservation if the holder's path has failed
    /// on this host only. Preempting it then moves the reservation to a path that works.
    pub(super) fn evaluate_with_canary(
        &self,
        state: &PersistentState,
        key: Key,
        kind: ReservationType,
    ) -> Verdict {
        let verdict = evaluate(state, key, kind);
        let Verdict::OtherHolder(held) = &verdict else {
            return verdict;
        };
        if self.is_lapsed() || !held.key.is_some_and(|key| self.is_own_canary(key)) {
            return verdict;
        }
        let others = state.registrations.iter().filter(|one| one.key != key);
        Verdict::Others(others.cloned().collect())
    }

    fn is_own_canary(&self, key: Key) -> bool {
        is_canary(key) && self.owner_of(key) == KeyOwner::OwnNode
    }

    fn replace_canary(&mut self, path: PathId, state: &PersistentState) -> bool {
        let mut all = state.registrations.iter();
        let Some(canary) = all.find(|one| self.is_own_canary(one.key)) else {
            return false;
        };
        let defence = &mut self.canary_defence;
        if defence.reported.replace(canary.key) != Some(canary.key) {
            defence.tried_at.clear();
            let registration = canary.clone();
            self.dispatch.emit(Event::Contested { registration });
        }
        // A round does not read on every path, so one that has tried passes the turn on.
        let (usable, generation) = (self.paths.usable(), state.generation);
        let is_untried = |one: &PathId| {
            defence.tried_at.get(one) != Some(&generation) && !self.dispatch.is_busy(*one)
        };
        let mut candidates = [path].into_iter().chain(usable.iter().copied());
        let Some(sender) = candidates.find(is_untried) else {
            // A silent path would hold the round up until the proof has expired.
            let may_try =
                |one: &PathId| self.dispatch.is_busy(*one) && !self.paths.is_unresponsive(*one);
            return usable.iter().any(may_try);
        };
        defence.tried_at.insert(sender, generation);
        defence.stand_in = Some(sender).filter(|sender| *sender != path);
        let verb = Verb::Register {
            existing: Some(canary.key),
            new: self.key,
            options: self.register_options(),
        };
        self.dispatch.perform(sender, verb);
        true
    }
}
