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
//! The owner wins because all other nodes wait a full challenge wait before taking a disk without a
//! holder. Its proof keeps ageing meanwhile, so an owner that is too slow stops itself. No write is
//! allowed before the clean round.

use super::super::CommandId;
use super::super::guards::Guard;
use super::super::tenure::Tenure;
use super::leave::After;
use super::win::Win;
use super::{Event, Instant, Key, Output, PathId, Persistent, Phase, Reservation, Stopped, Verb};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Retake {
    pub(super) tenure: Tenure,
    epoch: Epoch,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Epoch {
    Unread,
    Asked,
    Ours,
}

impl Persistent {
    /// Handles the loss of the owner's key: retakes the disk after a power loss, and otherwise
    /// stops as deposed.
    pub(super) fn key_gone(&mut self, held: Option<Reservation>, tenure: Tenure) {
        let lost_power =
            self.attentions.reset || !self.dispatch.stands(Guard::RetakeNeedsResetAttention);
        let preempted =
            self.attentions.preempted && self.dispatch.stands(Guard::RetakeNeverAfterPreempt);
        if held.is_some() || !lost_power || preempted {
            self.depose(held);
            return;
        }
        self.paths.none_is_registered();
        self.paths.forgive();
        self.register(Some(tenure));
    }

    /// Reserves the disk as soon as the fresh key is registered.
    pub(super) fn reserve_again(&mut self, key: Key, tenure: Tenure) {
        let retake = Retake {
            tenure,
            epoch: Epoch::Unread,
        };
        self.phase = Phase::Win(Win::retaking(key, retake));
        match self
            .paths
            .for_change(key, |path| !self.dispatch.is_busy(path))
        {
            Some(path) => self.reserve_on(path),
            None => self.stumble_for("no path is free"),
        }
    }

    pub(super) fn reserve_on(&mut self, path: PathId) {
        let kind = self.kind;
        let Phase::Win(win) = &self.phase else {
            return;
        };
        let key = win.key();
        self.ask(path, Verb::Reserve { key, kind });
    }

    /// Requests the log's epoch once, which a retake must verify. Returns `false` if there is no
    /// reply to wait for.
    pub(super) fn ask_epoch(&mut self) -> bool {
        let has_log = self.dispatch.config.policy.has_log;
        let Phase::Win(win) = &mut self.phase else {
            return false;
        };
        let Some(retake) = &mut win.retake else {
            return false;
        };
        match retake.epoch {
            Epoch::Unread if has_log => {
                retake.epoch = Epoch::Asked;
                self.dispatch.question(|id| Output::ReadEpoch { id });
                true
            }
            Epoch::Unread | Epoch::Ours => false,
            Epoch::Asked => true,
        }
    }

    pub(super) fn on_epoch(&mut self, id: CommandId, still_ours: bool) {
        let strict = self.dispatch.stands(Guard::RetakeNeedsOwnEpoch);
        let answered = self.dispatch.is_answered(id);
        let Phase::Win(win) = &mut self.phase else {
            return;
        };
        let Some(retake) = win
            .retake
            .as_mut()
            .filter(|retake| answered && retake.epoch == Epoch::Asked)
        else {
            return;
        };
        if still_ours || !strict {
            retake.epoch = Epoch::Ours;
            self.read_state();
        } else {
            // Another node owned the disk in between, so release the new reservation.
            self.leave(After::Stop(Stopped::Deposed { holder: None }));
        }
    }

    /// Resumes the term at the first clean round after the power loss.
    pub(super) fn retaken(
        &mut self,
        key: Key,
        retake: Retake,
        sent_at: Instant,
        settle_only: bool,
    ) -> Tenure {
        let mut tenure = retake.tenure;
        if settle_only {
            tenure.settle_anew(&self.dispatch);
        }
        self.dispatch.tell(Event::Exposed {
            at_most: tenure.age(&self.dispatch),
        });
        self.dispatch.tell(Event::Retaken { key });
        let now = self.dispatch.now;
        tenure.prove(&mut self.dispatch, sent_at, now);
        tenure
    }
}
