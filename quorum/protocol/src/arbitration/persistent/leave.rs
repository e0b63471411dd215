//! Removes this node's registrations and reservation after a lost race, a refusal or an operator's
//! request.
//!
//! ```text
//!   read the state --+-- nothing of ours ----- done, confirmed
//!        ^           +-- ours holds, and no release was requested: remain the holder
//!        |           +-- ours holds ---------- RELEASE on each path in turn. If none works
//!        |           |                         (the holder's path is dead), PREEMPT our key
//!        |           |                         from a live path to move the reservation there
//!        |           +-- ours is registered -- REGISTER(key, none) on each path in turn
//!        +-------------------+
//! ```
//!
//! When an owner leaves, its first read is the final check of its term. The read may show another
//! holder, or that the owner's key is gone for a reason other than a power loss. In both cases the
//! owner has lost the disk without noticing. Its remaining registrations are removed regardless.
//!
//! An owner may first leave a mark (`marking`) and wait for its `successor`, and a challenger may
//! announce its `withdrawal`.
//!
//! Invariants:
//! * The disk is released at an operator's request, or by an owner that retook it after a
//!   power loss and found another node's epoch. A RELEASE unprotects the disk, so a previous
//!   owner's in-flight writes could land.
//! * A node that refuses a disk without a barrier also releases it, if it found that disk free.
//! * A node that keeps the disk closed releases only a disk that it found free. Otherwise the
//!   reservation that it replaced may have shut out a lost node, which nothing records.
//! * Nor does it unregister a key under which it may hold the disk, which would release that too.
//! * A loser or refused node that turns out to be the holder remains so, as if it had died, until
//!   it contends again or is challenged.
//! * A holder's registration is never removed before its reservation. The target would release the
//!   reservation while other paths could still write (SPC-4 5.13.11.2).
//! * A loser that turns out to be the holder has won after all, unless its wins have repeatedly
//!   failed or it has sent an unregister with an unknown outcome. That unregister could end the
//!   term, so the disk just stays reserved.
//! * Leaving terminates: each step is tried once per path, except that an unregister that was not
//!   performed is retried a few times.
//! * Unregistering carries the same APTPL bit as registering.
//! * "Withdrawn" is reported only after a read that shows nothing of this node.

use super::super::guards::Guard;
use super::super::take_method::TakeMethod;
use super::super::term::Term;
use super::marking::Marking;
use super::successor::SuccessorWait;
use super::withdrawal::Announcement;
use super::{
    Answer, CommandSequence, Event, Instant, Key, PathId, Persistent, PersistentState, Phase,
    Refused, Reservation, Stopped, Verb, normalize_instant,
};

/// Maximum number of unregister commands per path: one for each key that it may have, plus a few
/// for pending attentions.
const UNREGISTER_ATTEMPTS_MAX: usize = 8;
/// A node can appear to lose a race and then find that it holds the reservation. It tries this many
/// times in a row to become the owner, and then lets other nodes challenge it.
const TERM_START_ATTEMPTS_MAX: u32 = 3;

/// Whether this node may open the disk when it leaves.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Closure {
    /// Every request to release the disk is carried out.
    NotWanted,
    /// This node has reserved a free disk, and has seen no other holder since.
    FoundFree,
    /// The disk is, or may have been, reserved against a lost node.
    Needed,
    /// This node has left its reservation in place for that reason.
    Kept,
}

impl Closure {
    pub(super) const fn new(keeps_disk_closed: bool) -> Self {
        if keeps_disk_closed {
            Self::Needed
        } else {
            Self::NotWanted
        }
    }

    /// Keeps the disk closed from now on, if this node is set up to do so at all.
    pub(super) fn require(&mut self) {
        self.record_found(true);
    }

    /// Records whether the disk had a holder when this node began to contend for it or took it.
    pub(super) fn record_found(&mut self, is_reserved: bool) {
        if *self != Self::NotWanted {
            *self = if is_reserved {
                Self::Needed
            } else {
                Self::FoundFree
            };
        }
    }
}

/// What the machine does after leaving.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum AfterLeaving {
    /// Contend again at this time.
    Rest(Instant),
    /// Stop permanently.
    Stop(Stopped),
}

impl AfterLeaving {
    /// Handles a stop request while leaving. A contender withdraws. For a former owner or a refused
    /// node the outcome is unchanged.
    pub(super) fn request_stop(&mut self) {
        if self.is_lost_race() {
            *self = Self::Stop(Stopped::Withdrawn);
        }
    }

    /// Returns whether the node is leaving because it lost a race. Such a node keeps the disk if it
    /// turns out to have won after all.
    const fn is_lost_race(&self) -> bool {
        matches!(self, Self::Rest(_) | Self::Stop(Stopped::NotTaken { .. }))
    }

    /// Returns whether to release the reservation. It is released in three cases: an operator
    /// requested it; an owner retook the disk after a power loss and found that the disk belongs
    /// to another node; or the disk was free and has no barrier, so no node would ever take it
    /// over. Otherwise a holder keeps its reservation.
    const fn releases_disk(&self, closure: Closure) -> bool {
        matches!(
            (self, closure),
            (
                Self::Stop(Stopped::Released { .. } | Stopped::Withdrawn | Stopped::Deposed { .. }),
                _
            ) | (
                Self::Stop(Stopped::Refused(Refused::NoBarrier)),
                Closure::FoundFree
            )
        )
    }

    /// Returns whether a clone of this node may hold the disk with the same key. Its reservation
    /// must not be released.
    const fn is_duplicate_node(&self) -> bool {
        matches!(
            self,
            Self::Stop(Stopped::Refused(Refused::DuplicateNode { .. }))
        )
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Leaving {
    pub(super) after: AfterLeaving,
    /// The period of ownership that is ending. It is kept until a read shows whether this node
    /// still held the disk.
    term: Option<Term>,
    /// Every key that may be ours.
    pub(super) keys: Vec<Key>,
    released: Vec<PathId>,
    moved: bool,
    /// Paths that have finished unregistering, successfully or not.
    unregistered: Vec<PathId>,
    /// The path of each unregister that was sent.
    sent: Vec<PathId>,
    pub(super) marking: Option<Marking>,
    pub(super) successor_wait: Option<SuccessorWait>,
    pub(super) announcement: Option<Announcement>,
}

impl Leaving {
    pub(super) const fn contends_again(&self) -> bool {
        matches!(self.after, AfterLeaving::Rest(_))
    }

    pub(super) fn request_stop(&mut self, announces: bool) {
        if announces && matches!(self.after, AfterLeaving::Rest(_)) {
            self.announcement = Some(Announcement::AfterCleanup);
        }
        self.after.request_stop();
    }

    /// Adds a key that is about to be registered, so that every path may need unregistering again.
    pub(super) fn add_key(&mut self, key: Key) {
        self.keys.push(key);
        self.unregistered.clear();
        self.sent.clear();
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        if let AfterLeaving::Rest(until) = &mut self.after {
            *until = normalize_instant(*until, now);
        }
        if let Some(term) = &mut self.term {
            term.normalize(now);
        }
        if let Some(wait) = &mut self.successor_wait {
            wait.until = normalize_instant(wait.until, now);
        }
        if let Some(Announcement::Sent { until, .. }) = &mut self.announcement {
            *until = normalize_instant(*until, now);
        }
    }
}

impl Persistent {
    pub(crate) const fn has_kept_disk_closed(&self) -> bool {
        matches!(self.closure, Closure::Kept)
    }

    pub(crate) const fn allow_opening(&mut self) {
        if !self.has_kept_disk_closed() {
            self.closure = Closure::NotWanted;
        }
    }

    pub(super) fn leave(&mut self, after: AfterLeaving) {
        let keys = self.paths.own_keys();
        let stay = after.is_lost_race() && !self.dispatch.is_enabled(Guard::LoserUnregisters);
        let gives_up = matches!(
            after,
            AfterLeaving::Stop(Stopped::Released { .. } | Stopped::Parked)
        );
        let successor_wait = self.new_successor_wait().filter(|_| gives_up);
        let marking = self.new_marking(&after);
        let announcement = self.new_announcement(&after);
        let nothing = keys.is_empty() && announcement.is_none() || stay;
        let term = self
            .term()
            .filter(|_| matches!(after, AfterLeaving::Stop(Stopped::Released { .. })))
            .cloned();
        self.leave_requested = false;
        self.sequence = CommandSequence::default();
        self.phase = Phase::Leaving(Leaving {
            after,
            term,
            keys,
            released: Vec::new(),
            moved: false,
            unregistered: Vec::new(),
            sent: Vec::new(),
            marking,
            successor_wait,
            announcement,
        });
        if nothing {
            self.finish_leaving(true);
        } else {
            self.read_state();
        }
    }

    /// Checks whether this node still owned the disk when the release began.
    fn validate_term(&mut self, state: &PersistentState) {
        let lost_power = self.attentions.reset && !self.attentions.preempted;
        let Phase::Leaving(leaving) = &mut self.phase else {
            return;
        };
        let Some(term) = leaving.term.take() else {
            return;
        };
        let own = |key: &Key| leaving.keys.contains(key);
        let registered = state.registrations.iter().any(|one| own(&one.key));
        match state.reservation {
            Some(held) if held.key.as_ref().is_some_and(own) => {}
            None if registered || lost_power => self.dispatch.emit(Event::Exposed {
                at_most: term.age(&self.dispatch),
            }),
            holder => {
                if self.dispatch.is_enabled(Guard::ReleaseIsProved) {
                    leaving.after = AfterLeaving::Stop(Stopped::Deposed { holder });
                }
            }
        }
    }

    pub(super) fn on_state_while_leaving(&mut self, path: PathId, state: &PersistentState) {
        self.validate_term(state);
        if self.leave_mark(state)
            || self.wait_for_successor(state)
            || self.announce_withdrawal(path, state)
        {
            return;
        }
        let Phase::Leaving(leaving) = &self.phase else {
            return;
        };
        let own = |key: &Key| leaving.keys.contains(key);
        let held = state
            .reservation
            .filter(|held| held.key.as_ref().is_some_and(own))
            .filter(|_| !leaving.after.is_duplicate_node());
        let registered = state.registrations.iter().any(|one| own(&one.key));
        if !registered {
            self.finish_leaving(true);
        } else if let Some(held) = held {
            self.leave_as_holder(path, held);
        } else if self.must_stay_closed() && self.may_become_holder(state) {
            self.finish_leaving(false);
        } else {
            self.unregister_next();
        }
    }

    pub(super) fn must_stay_closed(&self) -> bool {
        self.closure == Closure::Needed && self.stands(Guard::DiskStaysClosed)
    }

    /// Returns whether an unanswered PREEMPT may still make this node the holder, or whether it
    /// is the holder while a twin has the same key.
    fn may_become_holder(&self, state: &PersistentState) -> bool {
        let holder = state.reservation.and_then(|held| held.key);
        let is_pending = |(key, victim): (Key, Key)| state.has_key(key) && holder == Some(victim);
        self.unanswered_take.is_some_and(is_pending) || holder.is_some() && holder == self.may_hold
    }

    fn leave_as_holder(&mut self, path: PathId, held: Reservation) {
        let Phase::Leaving(leaving) = &mut self.phase else {
            return;
        };
        let Some(key) = held.key else {
            return;
        };
        let won = leaving.after.is_lost_race() && self.key == Some(key) && !self.key_may_vanish;
        let earned = self.reserved_deliberately(key);
        let stays_closed = self.must_stay_closed();
        let Phase::Leaving(leaving) = &mut self.phase else {
            return;
        };
        if won && earned && self.wins < TERM_START_ATTEMPTS_MAX {
            self.enter_win_phase(key, TakeMethod::FoundHolding);
            return;
        }
        if !leaving.after.releases_disk(self.closure) {
            self.keep_reservation();
            return;
        }
        if stays_closed {
            self.closure = Closure::Kept;
            self.finish_leaving(false);
            return;
        }
        let registered = self.paths.registered_with(key);
        let free = |path: &PathId| !self.dispatch.is_busy(*path);
        let next = registered
            .iter()
            .copied()
            .find(|path| free(path) && !leaving.released.contains(path));
        if let Some(next) = next {
            leaving.released.push(next);
            let kind = held.kind;
            self.send(next, Verb::Release { key, kind });
        } else if !leaving.moved && registered.contains(&path) && free(&path) {
            leaving.moved = true;
            leaving.released.clear();
            let verb = Verb::Preempt {
                key,
                victim: Some(key),
                kind: held.kind,
                abort: false,
            };
            self.send(path, verb);
        } else {
            self.finish_leaving(false);
        }
    }

    /// Keeps the reservation, because a RELEASE would let a previous owner's in-flight writes land.
    /// The disk stays reserved, as if its holder had died, until a node challenges. If this node
    /// keeps contending, it rests for two more challenge waits, during which it removes no keys.
    fn keep_reservation(&mut self) {
        let wait = self.dispatch.config.times.challenge_wait;
        if let Phase::Leaving(leaving) = &mut self.phase {
            match &mut leaving.after {
                AfterLeaving::Rest(until) => *until = *until + wait * 2,
                // The holder is this node, so `NotTaken` would be wrong.
                AfterLeaving::Stop(stopped @ Stopped::NotTaken { .. }) => {
                    *stopped = Stopped::Released { confirmed: false };
                }
                AfterLeaving::Stop(_) => {}
            }
        }
        self.finish_leaving(false);
    }

    fn unregister_next(&mut self) {
        let options = self.register_options();
        let Phase::Leaving(leaving) = &mut self.phase else {
            return;
        };
        let paths = self.paths.usable().into_iter();
        let mut open = paths
            .filter(|path| !leaving.unregistered.contains(path) && !self.dispatch.is_busy(*path));
        let Some(path) = open.next() else {
            self.finish_leaving(false);
            return;
        };
        let seen = self.seen.as_ref();
        let sends = leaving.sent.iter().filter(|sent| **sent == path).count();
        let key = self.paths.next_to_remove(path, seen, &leaving.keys);
        match key.filter(|_| sends < UNREGISTER_ATTEMPTS_MAX) {
            Some(key) => {
                leaving.sent.push(path);
                let verb = Verb::Register {
                    existing: Some(key),
                    new: None,
                    options,
                };
                self.send(path, verb);
            }
            None => {
                leaving.unregistered.push(path);
                self.unregister_next();
            }
        }
    }

    /// Handles the response to a change. The change is retried if it was not performed, but not if
    /// its outcome is unknown.
    pub(super) fn on_leave_response(&mut self, path: PathId, verb: &Verb, answer: &Answer) {
        self.report_mark(path, verb, answer);
        let Phase::Leaving(leaving) = &mut self.phase else {
            return;
        };
        let again = matches!(answer, Answer::Conflict { .. } | Answer::Attention(_));
        if self.dispatch.is_enabled(Guard::UnsettledLeaveIsNoWin) {
            self.key_may_vanish |= matches!(answer, Answer::OutcomeUnknown(_));
        }
        if matches!(verb, Verb::Register { new: None, .. }) && !again {
            leaving.unregistered.push(path);
        }
        self.read_state();
    }

    /// Finishes leaving, after the cleanup has completed or cannot proceed.
    pub(super) fn finish_leaving(&mut self, confirmed: bool) {
        let Phase::Leaving(leaving) = &self.phase else {
            return;
        };
        match leaving.after.clone() {
            AfterLeaving::Rest(until) => {
                self.sequence = CommandSequence::default();
                self.phase = Phase::Resting { until };
            }
            AfterLeaving::Stop(Stopped::Released { .. }) => {
                self.stop(Stopped::Released { confirmed });
            }
            AfterLeaving::Stop(Stopped::Withdrawn) if !confirmed => {
                self.stop(Stopped::Released { confirmed });
            }
            AfterLeaving::Stop(stopped) => self.stop(stopped),
        }
    }
}
