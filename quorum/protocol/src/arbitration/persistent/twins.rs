//! Finds out whether a holder with this node's number is dead, or is a *twin*: another running copy
//! of the node.
//!
//! Twins can share a nexus, which has only one key, so a challenger cannot register beside the
//! holder. If the [`Lineage`] lacks the holder's key, the node swaps that key for a *canary*:
//!
//! ```text
//!   REGISTER(holder's key, canary) on each path --- all conflict: another nexus, so challenge it
//!        |
//!      wait w --+-- the canary still holds: the holder is dead, so continue its reservation
//!               +-- the holder has put its key back (`canary_defence`): withdraw
//! ```
//!
//! Invariants:
//! * No term runs under a canary, so an owner that replaces one deposes nobody.
//! * The owner and the challenger both replace the canary by naming it, so only one succeeds.
//! * A canary counts only if each of its REGISTERs had a definite outcome. A late one could
//!   otherwise pass for one that survived the wait.
//! * A canary is never unregistered, because that would release a live twin's reservation.

use super::super::keys::{canary_from, is_canary};
use super::super::lineage::Lineage;
use super::{
    Answer, Event, Guard, Instant, Key, KeyOwner, PathId, Persistent, PersistentState, Phase,
    Refused, Stopped, Verb, normalize_instant,
};
use std::time::Duration;

/// Number of canaries after which the node challenges as usual. That is safe too, but would depose
/// a live twin.
const CANARIES_MAX: u32 = 4;

/// Maximum number of unit attentions that the REGISTERs of one canary may meet.
const ATTENTIONS_MAX: u32 = 32;

/// How many times per defend interval the node looks whether its serials have arrived.
const SERIAL_POLLS_PER_INTERVAL: u32 = 20;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Twins {
    /// `None` if the driver itself guarantees that the node has no twin.
    lineage: Option<Lineage>,
    canary: Option<Canary>,
    /// Number of canaries since the last ordinary challenge.
    canaries: u32,
    /// The canary that has survived its wait, and when that wait began.
    survivor: Option<(Key, Instant)>,
    /// A holder's key that is on a nexus which this node does not reach.
    elsewhere: Option<Key>,
    /// The last key because of which this node has let other challengers go first.
    deferred_for: Option<Key>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Canary {
    key: Key,
    replaces: Key,
    /// The paths on which it has yet to be sent, the next one last.
    todo: Vec<PathId>,
    /// When its last GOOD arrived.
    placed_at: Option<Instant>,
    has_skipped_path: bool,
    attentions: u32,
}

impl Twins {
    pub(super) fn new(lineage: Option<Lineage>) -> Self {
        Self {
            lineage,
            ..Self::default()
        }
    }

    /// Returns whether `key`, which has this node's number, is known to be from this host.
    pub(super) fn vouches_for(&self, key: Key) -> bool {
        let lineage = self.lineage.as_ref();
        lineage.is_none_or(|lineage| lineage.keys.contains(&key))
    }

    /// Records that this node is entitled to hold the disk under `key`.
    pub(super) fn entitle(&mut self, key: Key, seen: Option<&PersistentState>) {
        if let Some(lineage) = &mut self.lineage {
            lineage.add(key, seen);
        }
    }

    pub(super) fn revoke(&mut self, key: Option<Key>) {
        if let Some(lineage) = &mut self.lineage {
            lineage.keys.retain(|one| Some(*one) != key);
        }
    }

    /// Returns since when `key` has held the disk, if it is a canary that survived its wait.
    pub(super) fn undefended_since(&self, key: Option<Key>) -> Option<Instant> {
        let (survivor, since) = self.survivor?;
        (key == Some(survivor)).then_some(since)
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        let placed_at = self.canary.as_mut().and_then(|one| one.placed_at.as_mut());
        let survived_from = self.survivor.as_mut().map(|(_, at)| at);
        for at in placed_at.into_iter().chain(survived_from) {
            *at = normalize_instant(*at, now);
        }
    }
}

impl Persistent {
    pub(crate) const fn lineage(&self) -> Option<&Lineage> {
        self.twins.lineage.as_ref()
    }

    /// Returns the holder's key in the last state, if it has this node's number.
    fn own_holder(&self) -> Option<Key> {
        let key = self.seen.as_ref()?.reservation?.key?;
        (self.owner_of(key) == KeyOwner::OwnNode).then_some(key)
    }

    /// Returns whether `key` has this node's number, and is not known to be from this host.
    pub(super) fn may_be_twins(&self, key: Key) -> bool {
        self.owner_of(key) == KeyOwner::OwnNode
            && !self.paths.own_keys().contains(&key)
            && !self.twins.vouches_for(key)
    }

    /// Returns whether replacing `key`, which has this node's number, deposes no live twin. No term
    /// runs under a stop mark, whichever host has left it.
    pub(super) fn is_vacant(&self, key: Key) -> bool {
        self.twins.vouches_for(key) || self.stop_mark(key).is_some()
    }

    /// Returns whether, by the last state, this arbiter or a dead predecessor holds the disk.
    pub(super) fn inherits_reservation(&self) -> bool {
        self.own_holder().is_some_and(|key| self.is_vacant(key))
    }

    /// Returns whether, by the last state, the disk has never left this host.
    pub(super) fn has_kept_reservation(&self) -> bool {
        let trusts_marks = !self.stands(Guard::MarkAdmitsNoOldWrites);
        self.inherits_reservation()
            && (self.own_holder()).is_some_and(|key| trusts_marks || self.twins.vouches_for(key))
    }

    /// Brings the lineage up to date with the state of a probe.
    pub(super) fn update_lineage(&mut self, state: &PersistentState) {
        let holder = self.own_holder();
        let Some(lineage) = &mut self.twins.lineage else {
            return;
        };
        // No version that recorded nothing has changed a tag.
        let was_unrecorded =
            std::mem::take(&mut lineage.is_unrecorded) && self.former_keys.is_empty();
        match holder {
            Some(key) if was_unrecorded && !is_canary(key) => lineage.add(key, Some(state)),
            Some(_) => {}
            // A clone has the same serials, and may come to use the same keys.
            None => lineage.keys.clear(),
        }
    }

    /// Returns whether a challenger may register again without a probe, for a quick hand-over. Beside
    /// a twin it may not, because it could replace the key with which that twin is taking the disk.
    pub(super) fn may_skip_probe(&self, state: &PersistentState) -> bool {
        let mut keys = state.registrations.iter().map(|one| one.key);
        !keys.any(|key| self.may_be_twins(key))
    }

    /// Deals with keys that may be a twin's. Returns `false` if the node may register now.
    pub(super) fn look_for_twin(&mut self, state: &PersistentState) -> bool {
        let policy = self.dispatch.config.policy;
        let wait = self.dispatch.config.times.challenge_wait;
        let canary = self.twins.canary.take();
        let Some(holder) = self.own_holder() else {
            return self.defer_to_challenging_twin(state);
        };
        if canary.is_some_and(|canary| self.check_canary(canary, holder, state)) {
            return true;
        }
        if self.is_vacant(holder)
            || policy.others_are_down
            || self.twins.elsewhere == Some(holder)
            || self.twins.canaries >= CANARIES_MAX
        {
            self.twins.canaries = 0;
            return false;
        }
        // During discovery the peers have time to report a twin. And a canary would defeat the
        // challengers that have noted the holder, who get one wait to finish.
        let mut keys = state.registrations.iter().map(|one| one.key);
        let is_contended = keys.any(|key| matches!(self.owner_of(key), KeyOwner::Peer(_)));
        if self.register_only || is_contended && self.defers_once_for(holder) {
            self.rest_for(wait);
        } else {
            self.place_canary(holder);
        }
        true
    }

    /// Lets a twin finish its challenge, because both would otherwise keep replacing each other's
    /// keys. A key from before this node's first REGISTER is more likely a dead one.
    fn defer_to_challenging_twin(&mut self, state: &PersistentState) -> bool {
        let keys = state.registrations.iter().map(|one| one.key);
        let unknown = keys.filter(|key| self.may_be_twins(*key));
        let rival = unknown.max().filter(|_| self.key.is_some());
        let defers = rival.is_some_and(|key| self.defers_once_for(key));
        if defers {
            let times = &self.dispatch.config.times;
            self.rest_for(times.challenge_wait + times.defend_interval);
        }
        defers
    }

    fn defers_once_for(&mut self, key: Key) -> bool {
        self.dispatch.config.policy.wait && self.twins.deferred_for.replace(key) != Some(key)
    }

    pub(super) fn rest_for(&mut self, span: Duration) {
        let until = self.dispatch.now + span;
        self.phase = Phase::Resting { until };
    }

    /// Draws the conclusion from a canary's fate. Returns `true` if the node waits or withdraws.
    fn check_canary(&mut self, canary: Canary, holder: Key, state: &PersistentState) -> bool {
        let Some(placed_at) = canary.placed_at else {
            if !canary.has_skipped_path {
                self.twins.elsewhere = Some(canary.replaces);
            }
            return false;
        };
        let until = placed_at + self.dispatch.config.times.challenge_wait;
        if !state.has_key(canary.key) {
            self.stop(Stopped::Refused(Refused::DuplicateNode { key: holder }));
            return true;
        }
        if holder != canary.key {
            self.twins.elsewhere = Some(canary.replaces);
        }
        if self.dispatch.now < until {
            self.twins.canary = Some(canary);
            self.phase = Phase::Resting { until };
            return true;
        }
        if holder == canary.key {
            self.twins.entitle(holder, Some(state));
            self.twins.survivor = Some((holder, placed_at));
        }
        false
    }

    fn place_canary(&mut self, holder: Key) {
        let Some(fresh) = self.fresh_key() else {
            self.rest_for(self.dispatch.config.times.defend_interval / SERIAL_POLLS_PER_INTERVAL);
            return;
        };
        let key = canary_from(fresh);
        if self.seen.as_ref().is_some_and(|state| state.has_key(key)) {
            self.read_state();
            return;
        }
        // An earlier canary may have landed on the very path that failed to answer for it.
        let mut todo = if is_canary(holder) {
            self.paths.usable()
        } else {
            self.paths.trusted()
        };
        todo.retain(|path| !self.dispatch.is_busy(*path));
        todo.reverse();
        self.twins.canaries += 1;
        self.send_canary(Canary {
            key,
            replaces: holder,
            has_skipped_path: todo.is_empty(),
            todo,
            placed_at: None,
            attentions: 0,
        });
    }

    /// Sends the canary on its next path, or begins its wait. Nothing is sent during the wait,
    /// because over iSCSI each login ends the session that the twin needs for its defence.
    fn send_canary(&mut self, mut canary: Canary) {
        if canary.placed_at.is_some() {
            let trusted = self.paths.trusted();
            canary.todo.retain(|path| trusted.contains(path));
        }
        if let Some(path) = canary.todo.last() {
            let verb = Verb::Register {
                existing: Some(canary.replaces),
                new: Some(canary.key),
                options: self.register_options(),
            };
            self.sequence.awaited = Some(self.dispatch.perform(*path, verb));
        } else if let Some(placed_at) = canary.placed_at {
            let until = placed_at + self.dispatch.config.times.challenge_wait;
            let holder = self.seen.as_ref().and_then(|state| state.reservation);
            self.dispatch.emit(Event::Waiting { holder, until });
            self.phase = Phase::Resting { until };
        } else if canary.has_skipped_path {
            self.rest_for(self.dispatch.config.times.defend_interval / 2);
        } else {
            self.read_state();
        }
        self.twins.canary = Some(canary);
    }

    pub(super) fn on_canary_response(&mut self, answer: &Answer) {
        let Some(mut canary) = self.twins.canary.take() else {
            return;
        };
        match answer {
            Answer::Done(_) => canary.placed_at = Some(self.dispatch.now),
            Answer::Conflict { .. } => {}
            Answer::Attention(_) if canary.attentions < ATTENTIONS_MAX => {
                canary.attentions += 1;
                return self.send_canary(canary);
            }
            Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::Unsupported
            | Answer::NotSent(_) => canary.has_skipped_path = true,
            Answer::OutcomeUnknown(_) => return self.retry_later(answer),
        }
        canary.todo.pop();
        self.send_canary(canary);
    }
}
