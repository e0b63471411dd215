//! Turns a successful RESERVE into a term, by sending the barrier and then completing the first
//! successful reservation check.
//!
//! RESERVE does not order commands. If the previous owner sent a write after the reset, the write
//! may still be queued in the target. CLEAR TASK SET discards it and keeps the reservation. If that
//! command cannot be sent, the only protection is to wait for the settle time before reading the
//! log. This fallback is reported, because a target may keep an accepted command indefinitely.
//!
//! A win must complete within the self-stop age, counted from its successful RESERVE, or it is
//! lost. After that time, another node may have challenged and become the owner. The next reset
//! would then let a late RESERVE take the disk without any wait.
//!
//! The node also gives up a newly won disk if it sees a reset attention after a command whose
//! outcome is unknown. The reset may have cleared the reservation much earlier. Another node that
//! had finished its challenge wait may have taken the disk at once. That node is then the one to
//! defend the disk.
//!
//! A reset between the barrier and the first successful reservation check clears the reservation.
//! The node then repeats both RESERVE and the barrier. It does the same after a command whose
//! outcome is unknown, because that command may have consumed a reset attention.

use super::super::guards::Guard;
use super::super::term::{PreviousOwner, Term, is_stale};
use super::super::{BarrierKind, Event};
use super::defence::Owning;
use super::{
    Answer, CommandSequence, Instant, Phase, Spc2, Support, Verb, is_reset, normalize_instant,
};

/// Maximum number of attempts to send the barrier command (CLEAR TASK SET).
const BARRIER_TRIES_MAX: u32 = 3;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Win {
    /// The kind of barrier achieved, if any yet.
    barrier: Option<BarrierKind>,
    tries: u32,
    /// Whether a reset may have cleared the reservation, so that RESERVE must come next.
    reopened: bool,
    /// Whether the last command had no definite outcome.
    is_unsure: bool,
    /// The send time of the last successful RESERVE.
    reserved_at: Instant,
}

impl Win {
    pub(super) const fn new(reserved_at: Instant) -> Self {
        Self {
            barrier: None,
            tries: 0,
            reopened: false,
            is_unsure: false,
            reserved_at,
        }
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        self.reserved_at = normalize_instant(self.reserved_at, now);
    }
}

impl Spc2 {
    /// Performs the next step of the win.
    pub(super) fn advance_win(&mut self) {
        let barrier_first = self.dispatch.is_enabled(Guard::BarrierBeforeHeld);
        let can_clear = self.capabilities.clear_task_set != Support::No;
        let must_be_fresh = self.dispatch.is_enabled(Guard::Spc2WinIsFresh);
        let Phase::Win(win) = &self.phase else {
            return;
        };
        let age = self.dispatch.now.saturating_since(win.reserved_at);
        if must_be_fresh && age >= self.dispatch.config.times.self_stop {
            self.on_race_lost();
            return;
        }
        match win.barrier {
            _ if win.reopened => self.send(Verb::Spc2Reserve),
            None if barrier_first && can_clear => self.send(Verb::ClearTaskSet),
            None if barrier_first => self.set_barrier(BarrierKind::SettleOnly),
            None | Some(_) => self.send(Verb::Spc2Reserve),
        }
    }

    fn set_barrier(&mut self, kind: BarrierKind) {
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        win.barrier = Some(kind);
        self.dispatch.emit(Event::Barrier(kind));
        self.advance_win();
    }

    pub(super) fn on_win_response(&mut self, verb: &Verb, sent_at: Instant, answer: &Answer) {
        let renews = self.dispatch.is_enabled(Guard::Spc2ResetRenewsBarrier);
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        // A command with an unknown outcome may have consumed a reset attention, which will not be
        // reported again. After a challenger's reset this node defends the disk, and must also
        // discard the commands that were accepted while it was unreserved.
        let opened = match answer {
            Answer::OutcomeUnknown(_) => true,
            Answer::Attention(attention) => is_reset(*attention),
            Answer::Done(_)
            | Answer::Conflict { .. }
            | Answer::Refused(_)
            | Answer::Unsupported
            | Answer::NotSent(_) => false,
        };
        win.reopened |= renews && opened;
        let was_unsure = std::mem::replace(
            &mut win.is_unsure,
            matches!(answer, Answer::OutcomeUnknown(_)),
        );
        if was_unsure && matches!(answer, Answer::Attention(attention) if is_reset(*attention)) {
            self.on_race_lost();
            return;
        }
        if *verb == Verb::ClearTaskSet {
            self.on_clear_task_set_response(answer);
            return;
        }
        match answer {
            Answer::Done(_) if win.reopened => {
                // A barrier that cannot be sent is not tried again.
                *win = Win {
                    barrier: win.barrier.filter(|kind| *kind == BarrierKind::SettleOnly),
                    tries: win.tries,
                    ..Win::new(sent_at)
                };
                self.advance_win();
            }
            Answer::Done(_) if is_stale(&self.dispatch, sent_at) => {
                self.retry_later_with_reason("the disk's reply came too late to confirm ownership");
            }
            Answer::Done(_) => self.begin_term(sent_at),
            Answer::Conflict { .. } => self.on_race_lost(),
            Answer::Attention(_) => self.retry_now(),
            Answer::Refused(_)
            | Answer::Unsupported
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => self.retry_later(answer),
        }
    }

    /// Retries the current step immediately after its command reported a unit attention.
    fn retry_now(&mut self) {
        self.sequence.failures += 1;
        if self.sequence.failures < super::FAILURES_MAX {
            self.advance_win();
        } else {
            self.on_race_lost();
        }
    }

    fn on_clear_task_set_response(&mut self, answer: &Answer) {
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        win.tries += 1;
        let too_often = win.tries >= BARRIER_TRIES_MAX;
        match answer {
            Answer::Done(_) => self.set_barrier(BarrierKind::ClearTaskSet),
            Answer::Unsupported => self.set_barrier(BarrierKind::SettleOnly),
            Answer::Conflict { .. } => self.on_race_lost(),
            Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => {
                if too_often {
                    self.set_barrier(BarrierKind::SettleOnly);
                } else {
                    self.retry_later(answer);
                }
            }
        }
    }

    fn begin_term(&mut self, sent_at: Instant) {
        let Phase::Win(win) = &self.phase else {
            return;
        };
        let before = if win.barrier == Some(BarrierKind::SettleOnly) {
            PreviousOwner::MayStillWrite
        } else {
            PreviousOwner::MayStillRun
        };
        let now = self.dispatch.now;
        // Restart the keep-alive timer, because the application only now learns that it has the
        // disk.
        self.fed_at = now;
        let term = Term::begin(&mut self.dispatch, None, sent_at, now, before);
        self.sequence = CommandSequence::default();
        self.phase = Phase::Owning(Owning::new(term));
    }
}
