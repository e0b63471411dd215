//! Handles an owner that finds its key gone and no holder, after a power loss or a CLEAR.
//!
//! ```text
//!  key gone, no holder --- power-on or reset attention, and no "preempted" or "released"?
//!        | no              | yes
//!        v                 v
//!     deposed    register a fresh key, RESERVE, barrier, epoch ours?, clean round: Retaken
//!                          |                             |
//!                          +-- another holder: deposed   +-- no: release, deposed
//! ```
//!
//! The owner reserves the disk first, because other nodes wait a full challenge period before they
//! take an unreserved disk. The owner's deadline is not extended meanwhile, so a slow owner stops
//! itself. It must not write until it has verified its new reservation.

use super::super::CommandId;
use super::super::guards::Guard;
use super::super::term::Term;
use super::leave::AfterLeaving;
use super::win::Win;
use super::{Event, Instant, Key, Output, PathId, Persistent, Phase, Reservation, Stopped, Verb};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Retake {
    pub(super) term: Term,
    epoch: EpochCheck,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum EpochCheck {
    Unread,
    Asked,
    Ours,
}

impl Persistent {
    /// Handles the loss of the owner's key. If a power loss caused it, retakes the disk; otherwise
    /// stops as deposed.
    pub(super) fn on_owner_key_lost(&mut self, held: Option<Reservation>, term: Term) {
        let lost_power =
            self.attentions.reset || !self.dispatch.is_enabled(Guard::RetakeNeedsResetAttention);
        let preempted =
            self.attentions.preempted && self.dispatch.is_enabled(Guard::RetakeNeverAfterPreempt);
        if held.is_some() || !lost_power || preempted {
            self.depose(held);
            return;
        }
        self.paths.set_none_registered();
        self.paths.clear_failures();
        self.register(Some(term));
    }

    /// Reserves the disk as soon as the fresh key is registered.
    pub(super) fn reserve_again(&mut self, key: Key, term: Term) {
        let retake = Retake {
            term,
            epoch: EpochCheck::Unread,
        };
        self.phase = Phase::Win(Win::for_retake(key, retake));
        match self
            .paths
            .best_for_change(key, |path| !self.dispatch.is_busy(path))
        {
            Some(path) => self.reserve_on(path),
            None => self.retry_later_with_reason("no path is free"),
        }
    }

    pub(super) fn reserve_on(&mut self, path: PathId) {
        let kind = self.kind;
        let Phase::Win(win) = &self.phase else {
            return;
        };
        let key = win.key();
        self.send(path, Verb::Reserve { key, kind });
    }

    /// Asks once for the log's epoch, to verify that no other node has owned the disk since the
    /// power loss. Returns `false` if there is no reply to wait for.
    pub(super) fn request_epoch(&mut self) -> bool {
        let has_log = self.dispatch.config.policy.has_log;
        let Phase::Win(win) = &mut self.phase else {
            return false;
        };
        let Some(retake) = &mut win.retake else {
            return false;
        };
        match retake.epoch {
            EpochCheck::Unread if has_log => {
                retake.epoch = EpochCheck::Asked;
                self.dispatch.query_log(|id| Output::ReadEpoch { id });
                true
            }
            EpochCheck::Unread | EpochCheck::Ours => false,
            EpochCheck::Asked => true,
        }
    }

    pub(super) fn on_epoch(&mut self, id: CommandId, still_ours: bool) {
        let strict = self.dispatch.is_enabled(Guard::RetakeNeedsOwnEpoch);
        let answered = self.dispatch.complete_log_query(id);
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        let Some(retake) = win
            .retake
            .as_mut()
            .filter(|retake| answered && retake.epoch == EpochCheck::Asked)
        else {
            return;
        };
        if still_ours || !strict {
            retake.epoch = EpochCheck::Ours;
            self.read_state();
        } else {
            // Another node owned the disk in between, so release the new reservation.
            self.leave(AfterLeaving::Stop(Stopped::Deposed { holder: None }));
        }
    }

    /// Resumes ownership after a power loss, once the new reservation has been verified.
    pub(super) fn resume_term_after_retake(
        &mut self,
        key: Key,
        retake: Retake,
        sent_at: Instant,
        settle_only: bool,
    ) -> Term {
        let mut term = retake.term;
        self.marks.has_retaken = true;
        if settle_only {
            term.restart_settling(&self.dispatch);
        }
        self.dispatch.emit(Event::Exposed {
            at_most: term.age(&self.dispatch),
        });
        self.dispatch.emit(Event::Retaken { key });
        let now = self.dispatch.now;
        term.record_clean_round(&mut self.dispatch, sent_at, now);
        term
    }
}
