//! Hands the disk over without a log: an owner that has stopped swaps its key for a [`StopMark`].
//!
//! ```text
//!   Release ──► read the state ──┬── the key holds ───────────► REGISTER(key, mark) on one path
//!                  ▲             ├── both are registered ─────► PREEMPT the key with the mark
//!                  │             └── only the mark, or neither ──► leave as usual     │
//!                  └──────────────────────────────────────────────────────────────────┘
//! ```
//!
//! The PREEMPT removes the key from the other paths, and moves the reservation if one of them has
//! it. Both commands name the key, so a late or repeated one has no effect once another node has
//! held the disk. A challenger that finds the mark as the holder preempts it at once, and starts
//! its work directly after the barrier.
//!
//! Invariants:
//! * The term has ended before the first swap is sent, and its client has stopped all work.
//! * The term had settled, so every earlier owner has stopped too.
//! * The disk stays reserved throughout. One that was found free is released instead if no node
//!   waits, or if the named successor does not come.
//! * A mark only saves time. If it cannot be left, the node leaves as it would without one.

use super::super::keys::is_canary;
use super::super::{StopMark, StopMarks, is_mark_for};
use super::leave::AfterLeaving;
use super::{
    Answer, Event, Guard, Instant, Key, KeyOwner, KeyParts, NodeNumber, PathId, Persistent,
    PersistentState, Phase, Reservation, Stopped, Verb, normalize_instant,
};
use std::collections::BTreeMap;

/// Maximum number of commands for one mark. This allows for a dead path and a few attentions.
const COMMANDS_MAX: u32 = 6;

/// What a node knows for its use of stop marks.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Marks {
    usage: StopMarks,
    /// Whether the client has stopped all work of the term.
    is_allowed: bool,
    /// Whether this node has taken the disk again after a power loss, without a challenge.
    pub(super) has_retaken: bool,
    /// The nodes that have lost a challenge to this owner, and by when they will challenge again.
    challengers: BTreeMap<NodeNumber, Instant>,
}

impl Marks {
    pub(super) const fn new(usage: StopMarks) -> Self {
        Self {
            usage,
            is_allowed: false,
            has_retaken: false,
            challengers: BTreeMap::new(),
        }
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        for due in self.challengers.values_mut() {
            *due = normalize_instant(*due, now);
        }
    }
}

/// A former owner's attempt to leave a mark.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Marking {
    /// The key of the term that has ended.
    key: Key,
    mark: Key,
    commands: u32,
}

impl Persistent {
    /// Decodes `key` if it is a stop mark, and this node knows those.
    pub(super) fn stop_mark(&self, key: Key) -> Option<StopMark> {
        StopMark::decode(key).filter(|_| self.marks.usage != StopMarks::Ignored)
    }

    // ------------------------------------------------------------- the owner

    pub(crate) const fn allow_mark(&mut self) {
        self.marks.is_allowed = true;
    }

    /// Records that an owner has removed `key`. A canary announces that its node no longer waits.
    pub(super) fn record_challenger(&mut self, key: Key) {
        let (KeyOwner::Peer(node), Phase::Owning(_)) = (self.owner_of(key), &self.phase) else {
            return;
        };
        if is_canary(key) {
            self.marks.challengers.remove(&node);
        } else if self.marks.usage != StopMarks::Ignored {
            let turn = self.dispatch.config.rechallenge_delay_of(node);
            let due = self.dispatch.now + self.time_for_challenge() + turn;
            self.marks.challengers.insert(node, due);
        }
    }

    /// Returns whether another node waits for the disk.
    fn is_awaited(&self, state: &PersistentState) -> bool {
        let is_challenge = |key| matches!(self.owner_of(key), KeyOwner::Peer(_)) && !is_canary(key);
        self.successor.is_some()
            || state.registrations.iter().any(|one| is_challenge(one.key))
            || (self.marks.challengers.values()).any(|due| self.dispatch.now < *due)
    }

    /// Returns the attempt that is due if this node leaves now.
    pub(super) fn new_marking(&self, after: &AfterLeaving) -> Option<Marking> {
        let (Phase::Owning(owning), AfterLeaving::Stop(Stopped::Released { .. })) =
            (&self.phase, after)
        else {
            return None;
        };
        let has_stopped = self.marks.is_allowed || !self.stands(Guard::MarkFollowsStop);
        let has_settled = owning.term.is_settled() || !self.stands(Guard::MarkFollowsSettle);
        // If this host's clock stood still, the power loss may have hidden another owner.
        let may_have_rival = self.marks.has_retaken && self.stands(Guard::RetakeLeavesNoMark);
        let is_safe = has_stopped && has_settled && !may_have_rival && !self.is_lapsed();
        // A multipath map undoes a REGISTER that fails on one path by unregistering all of them.
        let is_possible =
            self.marks.usage != StopMarks::Ignored && !self.may_have_hidden_paths(owning.key);
        let parts = KeyParts::decode(owning.key).filter(|_| is_safe && is_possible)?;
        Some(Marking {
            key: owning.key,
            mark: StopMark::after(parts, self.successor).encode(),
            commands: 0,
        })
    }

    /// Takes the next step towards the mark. Returns `false` if leaving should continue as usual.
    pub(super) fn leave_mark(&mut self, state: &PersistentState) -> bool {
        let Phase::Leaving(leaving) = &mut self.phase else {
            return false;
        };
        let Some(marking) = leaving.marking.take() else {
            return false;
        };
        let command = self.next_marking_command(marking, state);
        let holder = state.reservation.and_then(|held| held.key);
        let keeps_closed = self.stands(Guard::MarkStaysInPlace);
        let Phase::Leaving(leaving) = &mut self.phase else {
            return false;
        };
        if let Some((path, verb)) = command {
            if marking.commands == 0 {
                leaving.add_key(marking.mark);
            }
            let commands = marking.commands + 1;
            leaving.marking = Some(Marking {
                commands,
                ..marking
            });
            self.send(path, verb);
            return true;
        }
        match &mut leaving.successor_wait {
            _ if holder != Some(marking.mark) => {}
            Some(wait) => wait.key = marking.mark,
            None if keeps_closed => self.closure.require(),
            None => {}
        }
        false
    }

    fn next_marking_command(
        &self,
        marking: Marking,
        state: &PersistentState,
    ) -> Option<(PathId, Verb)> {
        let Marking { key, mark, .. } = marking;
        let is_ours = |held: &Reservation| held.key == Some(key) || held.key == Some(mark);
        let held = state.reservation.filter(is_ours)?;
        let is_wanted = marking.commands > 0 || self.must_stay_closed() || self.is_awaited(state);
        if !is_wanted || !state.has_key(key) || marking.commands >= COMMANDS_MAX {
            return None;
        }
        let path_with = |key| (self.paths).best_for_change(key, |it| !self.dispatch.is_busy(it));
        if let Some(path) = path_with(mark).filter(|_| state.has_key(mark)) {
            let preempt = Verb::Preempt {
                key: mark,
                victim: Some(key),
                kind: held.kind,
                abort: false,
            };
            return Some((path, preempt));
        }
        let swap = Verb::Register {
            existing: Some(key),
            new: Some(mark),
            options: self.register_options(),
        };
        Some((path_with(key)?, swap))
    }

    /// Reports a mark that the disk has accepted.
    pub(super) fn report_mark(&mut self, path: PathId, verb: &Verb, answer: &Answer) {
        if let (Verb::Register { new: Some(key), .. }, Answer::Done(_)) = (verb, answer)
            && self.stop_mark(*key).is_some()
        {
            self.dispatch.emit(Event::Registered { path, key: *key });
        }
    }

    // -------------------------------------------------------- the challenger

    /// Returns whether the holder is a mark that lets this node take the disk at once.
    pub(super) fn is_handed_over(&self, held: Option<Reservation>) -> bool {
        let config = &self.dispatch.config;
        let mark = held.and_then(|held| self.stop_mark(held.key?));
        mark.is_some_and(|mark| {
            let is_named = is_mark_for(config.node, mark.successor);
            mark.cluster == config.cluster && (is_named || !self.stands(Guard::MarkNamesTaker))
        })
    }

    /// Returns whether this challenger registers for a new mark at once.
    pub(super) fn follows_mark(&self, state: &PersistentState) -> bool {
        self.is_handed_over(state.reservation) && self.may_skip_probe(state)
    }

    /// Returns whether this challenger looks out for a mark of the holder that it has noted. It
    /// does not wait for a twin's, because it must withdraw if that is alive.
    pub(super) fn watches_for_mark(&self, noted: Option<Reservation>) -> bool {
        let is_peer = |key| matches!(self.owner_of(key), KeyOwner::Peer(_));
        self.marks.usage == StopMarks::Watched
            && noted.and_then(|held| held.key).is_some_and(is_peer)
    }
}
