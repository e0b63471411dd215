//! Starts a term after taking the disk: removes the other keys, sends the barrier, and runs the
//! first successful reservation check.
//!
//! ```text
//!            +--------------------- read the state <------------------+---------+
//!            |                |                |                      |         |
//!       holds, others    holds, alone,    holds, alone,          (again)   GOOD of the
//!       registered       barrier due      no barrier due              |      barrier
//!            |                |                |                      |         |
//!       PREEMPT each,     LUN RESET        PTPL_A, unless             |         |
//!       barrier due             |          read since                 |         |
//!            |                  |              |                      |         |
//!            +------------------+--------------|----------------------+---------+
//!                                              v
//!                                 first clean round: Held
//! ```
//!
//! Invariants:
//! * GOOD from PREEMPT or RESERVE does not prove ownership. `Held` requires a read, sent after the
//!   barrier, that shows this node as the holder and only registrant.
//! * PTPL_A was 1 at the generation of that read. The last REGISTER from any nexus sets it for the
//!   whole unit (SPC-4 5.13.5), and every REGISTER increments the generation. Re-registering the
//!   nexus's current key enables it again, and cannot create a new registration.
//! * The barrier is a LUN reset, which persistent reservations survive (SPC-4 5.13.5). It follows
//!   every take and every removal of registrations. PREEMPT AND ABORT covers only the holder that
//!   it names. If that holder took the disk without an abort and died before its own barrier, an
//!   earlier owner's writes may still be queued in the target.
//! * After a hand-over with no third registrant, the barrier directly follows the PREEMPT. It counts
//!   only if the next state's generation shows that the PREEMPT was the only change.
//! * If no LUN reset can be sent, PREEMPT AND ABORT is the barrier, and a win by plain PREEMPT is
//!   abandoned. After a RESERVE, or if the nexus was already the holder, only the settle time
//!   protects the log. This is reported, and the log may be read only after that time. Even then,
//!   `Held` is emitted only after the win has been checked again.
//! * Such a win first sends PREEMPT AND ABORT for an unused key, and is abandoned if the disk lacks
//!   that command too. Otherwise a restart would undo the refusal of a win by plain PREEMPT. NVMe
//!   requires the command, but is tested too, because some targets reject it.

use super::super::guards::Guard;
use super::super::take_method::TakeMethod;
use super::super::term::{PreviousOwner, Term, is_stale};
use super::super::{BarrierKind, Succession};
use super::defence::Owning;
use super::power_loss::Retake;
use super::removals::{self, Removals};
use super::verdict::{Verdict, evaluate, keys_to_preempt};
use super::{
    Answer, Attentions, Event, Instant, Key, KeyOwner, NORMALIZED_NOW, PathId, Persistent,
    PersistentState, Phase, Refused, Registration, Support, Verb,
};
use scsi::procedures::choice::{AfterReset, knows_abort, refuses_abort};
use scsi::reservation::ResetScope;

/// Maximum number of attempts to re-enable PTPL_A before the win is abandoned.
const APTPL_TRIES_MAX: u32 = 3;
/// Maximum number of state reads before the win is abandoned. Each new registration, conflict or
/// attention needs another read. Contenders register once per challenge wait.
const READS_MAX: u32 = 32;
/// A disk that keeps a supposedly removed key this many times in a row is considered unable to
/// remove keys.
const IGNORED_REMOVALS_MAX: u32 = 3;
/// "QCTLABRT": a key that no host registers.
const UNUSED_KEY: Option<Key> = Key::new(0x5143_544c_4142_5254);

/// Returns whether this command only tests for PREEMPT AND ABORT, and so expects a conflict.
pub(super) fn tests_abort(verb: &Verb) -> bool {
    matches!(verb, Verb::Preempt { victim, .. } if *victim == UNUSED_KEY)
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Win {
    key: Key,
    method: TakeMethod,
    barrier: Barrier,
    barrier_tries: u32,
    /// Whether the disk has shown that it has PREEMPT AND ABORT.
    has_abort: bool,
    /// The generation that the first state must have, if the barrier was sent before reading one.
    expected_generation: Option<u32>,
    /// Whether no barrier could be sent against the previous owner's writes, so that only the
    /// settle time protects the log.
    settle_only: bool,
    /// Whether the settle time has already elapsed.
    settled: bool,
    /// The registrations being removed.
    sweep: Vec<Registration>,
    removals: Removals,
    reads: u32,
    /// The generation at which PTPL_A is known to have been 1.
    aptpl_at: Option<u32>,
    /// Number of attempts to re-enable PTPL_A.
    aptpl_tries: u32,
    /// Whether the previous owner parked, which means that it and all earlier owners have stopped
    /// their work.
    handed_over: bool,
    /// The latest time at which a previous owner may have sent a successful reservation check. If
    /// `None`, the end of this node's first check is used.
    earlier_until: Option<Instant>,
    /// Set if an owner is retaking the disk after a power loss.
    pub(super) retake: Option<Retake>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Barrier {
    Due,
    Done,
}

impl Win {
    pub(super) fn for_retake(key: Key, retake: Retake) -> Self {
        Self {
            retake: Some(retake),
            ..Self::new(key, TakeMethod::Reserved)
        }
    }

    fn new(key: Key, method: TakeMethod) -> Self {
        Self {
            key,
            method,
            barrier: Barrier::Due,
            barrier_tries: 0,
            has_abort: false,
            expected_generation: None,
            settle_only: false,
            settled: false,
            sweep: Vec::new(),
            removals: Removals::default(),
            reads: 0,
            aptpl_at: None,
            aptpl_tries: 0,
            handed_over: false,
            earlier_until: None,
            retake: None,
        }
    }

    pub(super) fn retaken_term(&self) -> Option<&Term> {
        self.retake.as_ref().map(|retake| &retake.term)
    }

    pub(super) const fn key(&self) -> Key {
        self.key
    }

    /// Forces PTPL_A to be read again before `Held`, regardless of the generation.
    pub(super) const fn invalidate_aptpl(&mut self) {
        self.aptpl_at = None;
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        // No decision depends on this time.
        self.earlier_until = self.earlier_until.map(|_| NORMALIZED_NOW);
        if let Some(retake) = &mut self.retake {
            retake.term.normalize(now);
        }
    }
}

impl Persistent {
    /// Starts verifying the reservation, after PREEMPT or RESERVE returned GOOD or this nexus
    /// turned out to be the holder.
    pub(super) fn enter_win_phase(&mut self, key: Key, method: TakeMethod) {
        self.enter_win_phase_expecting(key, method, None);
    }

    /// Returns the generation after a PREEMPT of the holder, if by the last state that leaves `key`
    /// alone and a LUN reset is the next step.
    pub(super) fn generation_if_alone(&self, key: Key) -> Option<u32> {
        let seen = self.seen.as_ref()?;
        let parties = [key, seen.reservation?.key?];
        let is_alone = seen
            .registrations
            .iter()
            .all(|one| parties.contains(&one.key));
        let resets = self.capabilities.resets.lun != Support::No && self.needs_barrier();
        (is_alone && resets).then_some(seen.generation.wrapping_add(1))
    }

    fn needs_barrier(&self) -> bool {
        self.dispatch.is_enabled(Guard::BarrierBeforeHeld)
    }

    /// Like [`Self::enter_win_phase`], but begins with the barrier if a generation is expected.
    pub(super) fn enter_win_phase_expecting(
        &mut self,
        key: Key,
        method: TakeMethod,
        expected_generation: Option<u32>,
    ) {
        if method == TakeMethod::FoundHolding {
            self.kind = self.wanted_kind();
        }
        self.wins += 1;
        self.may_hold = Some(key);
        self.twins.entitle(key, self.seen.as_ref());
        self.phase = Phase::Win(Win {
            expected_generation,
            ..Win::new(key, method)
        });
        if !self.dispatch.is_enabled(Guard::FirstCleanRound) {
            self.begin_term(self.dispatch.now);
        } else if expected_generation.is_some() {
            self.send_barrier();
        } else {
            self.read_state();
        }
    }

    /// Records what the challenge learnt about the previous owner.
    pub(super) fn set_predecessor(&mut self, earlier_until: Option<Instant>, handed_over: bool) {
        if let Phase::Win(win) = &mut self.phase {
            win.earlier_until = earlier_until;
            win.handed_over = handed_over;
        }
    }

    /// Rechecks the win before reporting it. Called when the settle time has elapsed, if that wait
    /// was the only barrier. Another node may have registered and disabled APTPL since the last
    /// round.
    pub(super) fn recheck_win_after_settling(&mut self, key: Key) {
        let earlier_until = self.succession().map(|known| known.earlier_owner_until);
        self.phase = Phase::Win(Win {
            barrier: Barrier::Done,
            settled: true,
            earlier_until,
            ..Win::new(key, TakeMethod::FoundHolding)
        });
        self.read_state();
    }

    pub(super) fn on_win_state(&mut self, path: PathId, sent_at: Instant, state: &PersistentState) {
        let kind = self.kind;
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        win.reads += 1;
        let expected = win.expected_generation.take();
        if expected.is_some_and(|expected| expected != state.generation) {
            win.barrier = Barrier::Due;
        }
        win.aptpl_at.take_if(|at| *at != state.generation);
        let retakes = win.retake.is_some();
        if win.reads > READS_MAX && !retakes {
            self.give_up("the state of the disk keeps changing");
            return;
        }
        let key = win.key;
        if self.key_is_shared(state, key) {
            self.refuse(Refused::DuplicateNode { key });
            return;
        }
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        if let Some((kept, IGNORED_REMOVALS_MAX)) = win.removals.check_for_surviving_key(state) {
            let missing = format!(
                "the removal of a registrant ({})",
                removals::kept_key_message(kept)
            );
            self.refuse(Refused::Unsupported(missing));
            return;
        }
        match evaluate(state, win.key, kind) {
            Verdict::Others(others) => {
                win.sweep = others;
                win.removals.begin(state.generation);
                self.sweep_next();
            }
            Verdict::Alone => self.on_sole_registrant(sent_at, state.generation),
            Verdict::NoHolder if retakes => self.reserve_on(path),
            Verdict::OtherHolder(held) if held.key == Some(win.key) => {
                self.change_reservation_type(path);
            }
            Verdict::OtherHolder(held) if retakes => self.depose(Some(held)),
            Verdict::KeyGone(held) if retakes => self.depose(held),
            Verdict::OtherHolder(held) => self.on_race_lost(Some(held), None),
            Verdict::KeyGone(held) => self.on_race_lost(held, None),
            Verdict::NoHolder => self.on_race_lost(None, None),
        }
    }

    /// Handles a state in which this node is the holder and only registrant. Any remaining step
    /// runs first, followed by another read.
    fn on_sole_registrant(&mut self, sent_at: Instant, generation: u32) {
        let check = self.win_demands_aptpl();
        let barrier_first = self.needs_barrier();
        let Phase::Win(win) = &self.phase else {
            return;
        };
        match win.barrier {
            Barrier::Due if barrier_first => self.send_barrier(),
            Barrier::Due | Barrier::Done if check && win.aptpl_at != Some(generation) => {
                self.read(Verb::ReadCapabilities);
            }
            Barrier::Due | Barrier::Done => {
                if is_stale(&self.dispatch, sent_at) {
                    self.retry_later_with_reason(
                        "the disk's reply came too late to confirm ownership",
                    );
                } else if !self.request_epoch() {
                    self.begin_term(sent_at);
                }
            }
        }
    }

    /// Handles a PTPL_A value that was read after the last state.
    pub(super) fn on_win_capabilities(&mut self) {
        let generation = self.seen.as_ref().map(|seen| seen.generation);
        let active = self.capabilities.aptpl_active == Support::Yes;
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        if active {
            win.aptpl_at = win.expected_generation.or(generation);
            self.read_state();
        } else if win.aptpl_tries >= APTPL_TRIES_MAX {
            self.refuse(Refused::NoAptpl);
        } else {
            win.aptpl_tries += 1;
            let key = win.key;
            self.switch_aptpl_on(key);
        }
    }

    fn win_demands_aptpl(&self) -> bool {
        self.demands_aptpl(Guard::AptplReadBackInWin)
    }

    fn switch_aptpl_on(&mut self, key: Key) {
        let path = self
            .paths
            .best_for_change(key, |path| !self.dispatch.is_busy(path));
        let Some(path) = path else {
            self.retry_later_with_reason("no registered path is free");
            return;
        };
        let verb = self.reregister_verb(key);
        self.send(path, verb);
    }

    /// Returns a REGISTER that keeps the nexus's current key, to set the APTPL bit.
    pub(super) fn reregister_verb(&self, key: Key) -> Verb {
        Verb::Register {
            existing: Some(key),
            new: Some(key),
            options: self.register_options(),
        }
    }

    fn begin_term(&mut self, sent_at: Instant) {
        let Phase::Win(win) = &self.phase else {
            return;
        };
        let key = win.key;
        let before = if win.settle_only {
            PreviousOwner::MayStillWrite
        } else if win.settled || win.handed_over {
            PreviousOwner::HasEnded
        } else {
            PreviousOwner::MayStillRun
        };
        let aptpl_at = win.aptpl_at;
        let settle_only = win.settle_only;
        let retake = win.retake.clone();
        let (earlier_until, handed_over) = (win.earlier_until, win.handed_over);
        self.attentions = Attentions::default();
        // Restart the keep-alive timeout, because the application only now learns that it owns the
        // disk.
        self.fed_at = self.dispatch.now;
        let now = self.dispatch.now;
        let term = match retake {
            Some(retake) => self.resume_term_after_retake(key, retake, sent_at, settle_only),
            None => {
                let mut term = Term::begin(&mut self.dispatch, Some(key), sent_at, now, before);
                term.succession = Succession {
                    earlier_owner_until: earlier_until.unwrap_or(now),
                    handed_over,
                };
                term
            }
        };
        self.sequence = super::CommandSequence::default();
        self.wins = 0;
        self.phase = Phase::Owning(Owning::new(key, term, aptpl_at));
    }

    // ----------------------------------------------------------------- sweep

    fn sweep_next(&mut self) {
        let kind = self.kind;
        let abort = self.uses_abort();
        let Phase::Win(win) = &self.phase else {
            return;
        };
        let key = win.key;
        let Some(victim) = keys_to_preempt(&win.sweep).first().copied() else {
            self.read_state();
            return;
        };
        let path = self
            .paths
            .best_for_change(key, |path| !self.dispatch.is_busy(path));
        let Some(path) = path else {
            self.retry_later_with_reason("no registered path is free");
            return;
        };
        let verb = Verb::Preempt {
            key,
            victim: Some(victim),
            kind,
            abort,
        };
        self.send(path, verb);
    }

    fn on_key_swept(&mut self, victim: Key) {
        let barrier_due = self.dispatch.is_enabled(Guard::BarrierAfterSweep);
        let can_reset = self.capabilities.resets.lun != Support::No;
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        let (removed, left) = std::mem::take(&mut win.sweep)
            .into_iter()
            .partition(|registration: &Registration| registration.key == victim);
        win.sweep = left;
        win.removals.record(victim);
        // If no reset can be sent (NVMe), the removal itself aborted the commands.
        if barrier_due && can_reset && win.barrier == Barrier::Done && !win.settled {
            win.barrier = Barrier::Due;
        }
        self.report_removed(removed);
        self.sweep_next();
    }

    /// Emits an event for each removed registration.
    pub(super) fn report_removed(&mut self, removed: Vec<Registration>) {
        for registration in removed {
            self.record_challenger(registration.key);
            let foreign = self.owner_of(registration.key) == KeyOwner::Foreign;
            self.dispatch.emit(Event::Removed {
                registration: registration.clone(),
                foreign,
            });
            if foreign {
                self.count_foreign_registration(registration);
            }
        }
    }

    // --------------------------------------------------------------- barrier

    fn send_barrier(&mut self) {
        if self.capabilities.resets.lun == Support::No {
            self.use_fallback_barrier();
            return;
        }
        let Some(path) = self.find_idle_path() else {
            self.retry_later_with_reason("no path is free");
            return;
        };
        self.send(
            path,
            Verb::Reset {
                scope: ResetScope::Lun,
                escalate: false,
            },
        );
    }

    /// Falls back to another barrier when a LUN reset cannot be sent.
    fn use_fallback_barrier(&mut self) {
        let is_accepted = self.dispatch.config.policy.accept_no_barrier;
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        let Some(barrier) = win.method.barrier_without_reset(&self.capabilities) else {
            if is_accepted {
                // The reset may have failed only for a moment, so try as a restart would.
                (win.method, win.barrier_tries) = (TakeMethod::FoundHolding, 0);
                self.read_state();
            } else {
                self.refuse(Refused::NoBarrier);
            }
            return;
        };
        // A power loss has ended all queued writes.
        let needs_no_test = win.retake.is_some();
        if barrier == BarrierKind::SettleOnly && !(win.has_abort || needs_no_test || is_accepted) {
            let key = win.key;
            self.test_abort(key);
            return;
        }
        win.barrier = Barrier::Done;
        win.settle_only = barrier == BarrierKind::SettleOnly;
        self.dispatch.emit(Event::Barrier(barrier));
        self.read_after_barrier();
    }

    /// Sends a PREEMPT AND ABORT that removes nothing, to see whether the disk has the command.
    fn test_abort(&mut self, key: Key) {
        if !self.uses_abort() {
            self.refuse(Refused::NoBarrier);
            return;
        }
        let is_free = |path| !self.dispatch.is_busy(path);
        let Some(path) = self.paths.best_for_change(key, is_free) else {
            self.retry_later_with_reason("no registered path is free");
            return;
        };
        let verb = Verb::Preempt {
            key,
            victim: UNUSED_KEY,
            kind: self.kind,
            abort: true,
        };
        self.send(path, verb);
    }

    fn on_abort_test_response(&mut self, answer: &Answer) {
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        if knows_abort(answer) {
            win.has_abort = true;
            self.use_fallback_barrier();
        } else if refuses_abort(answer) {
            self.refuse(Refused::NoBarrier);
        } else {
            self.retry_later(answer);
        }
    }

    /// Sends the first read after the barrier. If PTPL_A is needed it is read first, which saves a
    /// state read: the state from before the barrier supplies the generation.
    fn read_after_barrier(&mut self) {
        if self.win_demands_aptpl() {
            self.read(Verb::ReadCapabilities);
        } else {
            self.read_state();
        }
    }

    fn on_barrier_response(&mut self, answer: &Answer) {
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        win.barrier_tries += 1;
        match AfterReset::of(answer, win.barrier_tries) {
            AfterReset::Done => {
                win.barrier = Barrier::Done;
                win.settle_only = false;
                self.dispatch.emit(Event::Barrier(BarrierKind::LunReset));
                self.read_after_barrier();
            }
            AfterReset::Again => self.retry_later(answer),
            AfterReset::FallBack => self.use_fallback_barrier(),
        }
    }

    // ------------------------------------------------------------- responses

    pub(super) fn on_win_response(&mut self, path: PathId, verb: &Verb, answer: &Answer) {
        if let Verb::Reset { .. } = verb {
            self.on_barrier_response(answer);
            return;
        }
        if tests_abort(verb) {
            self.on_abort_test_response(answer);
            return;
        }
        let Phase::Win(win) = &self.phase else {
            return;
        };
        let key = win.key;
        match (verb, answer) {
            (
                Verb::Preempt {
                    victim: Some(victim),
                    ..
                },
                Answer::Done(_),
            ) => {
                if *victim == key {
                    self.paths.set_only_registered(path);
                    self.read_state();
                } else {
                    self.on_key_swept(*victim);
                }
            }
            (Verb::Preempt { abort: true, .. }, _) if refuses_abort(answer) => {
                self.abort_refused = true;
                self.read_state();
            }
            (_, Answer::Done(_) | Answer::Conflict { .. } | Answer::Attention(_)) => {
                self.read_state();
            }
            (
                _,
                Answer::Refused(_)
                | Answer::Unsupported
                | Answer::OutcomeUnknown(_)
                | Answer::NotSent(_),
            ) => self.retry_later(answer),
        }
    }

    /// Changes the type of this node's reservation by preempting its own key, which leaves no gap.
    /// A RESERVE of another type would conflict (SPC-4 5.13.7).
    fn change_reservation_type(&mut self, path: PathId) {
        let Phase::Win(win) = &self.phase else {
            return;
        };
        let key = win.key;
        let verb = Verb::Preempt {
            key,
            victim: Some(key),
            kind: self.kind,
            abort: false,
        };
        match self.paths.confirmed_key(path) {
            Some(_) if !self.dispatch.is_busy(path) => self.send(path, verb),
            Some(_) | None => {
                self.retry_later_with_reason(
                    "the path that holds the reservation is not available",
                );
            }
        }
    }
}
