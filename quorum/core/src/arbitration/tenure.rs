//! The clock of an owner: how old its proof is, when the next round starts, when it may be `Owner`.
//!
//! ```text
//!  proved_at            + d        + d       ...        + s
//!  ----|----------------|----------|---------------------|------>
//!      clean round      round      round                 stops itself
//!
//!      Held ---- settle g ---- Owner
//! ```
//!
//! Invariants: the proof is the *send* time of the last completed clean round and only moves on; rounds
//! start on a fixed grid, so that one late round does not delay the next.

use super::dispatch::{Dispatch, NORMAL_NOW, normal};
use super::guards::Guard;
use super::{Event, Output};
use crate::Instant;
use scsi::reservation::Key;
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Tenure {
    proved_at: Instant,
    next_round_at: Instant,
    settling: Option<Settling>,
    pub(super) succession: Succession,
}

/// What a term knows of the owners before it: how long others may go by what those have proved.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Succession {
    /// No earlier owner has sent a clean round after this moment that completed, nor will any: whoever goes by its word for
    /// a while after such a round has stopped when that while is over, counted from here.
    ///
    /// It is when REGISTER was answered, if a whole challenge wait followed; when the parked mark was read; or else when
    /// the first clean round was answered. In SCSI-2 mode, where a reset opens the disk to whoever is faster, it moves on with each
    /// clean round until [`Event::Owner`].
    pub earlier_owner_until: Instant,
    /// The owner before had parked: it had ended all that it ran, and so had every one before it.
    pub handed_over: bool,
}

impl Succession {
    /// A term whose only proof that no other goes on is its own clean round, answered now.
    const fn proved_now(now: Instant) -> Self {
        Self {
            earlier_owner_until: now,
            handed_over: false,
        }
    }

    /// Nothing is decided by it, so that machines that differ in it alone act alike.
    pub(super) const fn normalize(&mut self) {
        self.earlier_owner_until = NORMAL_NOW;
    }
}

/// What is known of the owner before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Before {
    /// Nothing could be sent to clear its writes: the log may be read only after the settle time.
    MayStillWrite,
    /// The disk refuses it; what the disk cannot fence may run until the settle time is over.
    MayStillRun,
    /// It said that it had ended, and so had all before it: there is nothing to wait for.
    HasEnded,
}

/// Between the first clean round and `Owner`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Settling {
    until: Instant,
    /// The log may be read already; else the settle time stands in for the barrier.
    held: bool,
    /// Its end has come, and a round was asked for that ends it.
    over: bool,
}

impl Tenure {
    /// A tenure that begins with this clean round.
    pub(super) fn begin(
        dispatch: &mut Dispatch,
        key: Option<Key>,
        sent_at: Instant,
        replied_at: Instant,
        before: Before,
    ) -> Self {
        let times = dispatch.config.times;
        let proved_at = proof(dispatch, sent_at, replied_at);
        let settles = before != Before::HasEnded && dispatch.stands(Guard::SettleBeforeOwner);
        let settle = if settles {
            times.settle
        } else {
            Duration::ZERO
        };
        let held =
            before != Before::MayStillWrite || !dispatch.stands(Guard::SettleIsTheLastBarrier);
        dispatch.push(Output::ProvedUntil(proved_at + times.self_stop));
        if held {
            dispatch.tell(Event::Held { key, proved_at });
        }
        Self {
            proved_at,
            next_round_at: proved_at + times.defend_interval,
            settling: Some(Settling {
                until: dispatch.now + settle,
                held,
                over: false,
            }),
            succession: Succession::proved_now(dispatch.now),
        }
    }

    /// Under SCSI-2 another may have held the disk since the last clean round, until the settle time is over.
    pub(super) fn others_may_have_held(&mut self, dispatch: &Dispatch) {
        if self.settling.is_some() {
            self.succession = Succession::proved_now(dispatch.now);
        }
    }

    /// One more clean round.
    pub(super) fn prove(&mut self, dispatch: &mut Dispatch, sent_at: Instant, replied_at: Instant) {
        let proved_at = proof(dispatch, sent_at, replied_at);
        if proved_at > self.proved_at {
            self.proved_at = proved_at;
            dispatch.push(Output::ProvedUntil(
                proved_at + dispatch.config.times.self_stop,
            ));
        }
        dispatch.tell(Event::Defended { proved_at });
    }

    pub(super) fn age(&self, dispatch: &Dispatch) -> Duration {
        dispatch.now.saturating_since(self.proved_at)
    }

    /// Has the self-stop age been reached?
    pub(super) fn is_over(&self, dispatch: &Dispatch) -> bool {
        dispatch.stands(Guard::SelfStop) && dispatch.now >= self.stops_at(dispatch)
    }

    fn stops_at(&self, dispatch: &Dispatch) -> Instant {
        self.proved_at + dispatch.config.times.self_stop
    }

    /// Tells `Owner` when the settle time is over.
    pub(super) fn settle(&mut self, dispatch: &mut Dispatch, key: Option<Key>) {
        let Some(settling) = &self.settling else {
            return;
        };
        if dispatch.now < settling.until {
            return;
        }
        if !settling.held {
            dispatch.tell(Event::Held {
                key,
                proved_at: self.proved_at,
            });
        }
        dispatch.tell(Event::Owner { key });
        self.settling = None;
    }

    pub(super) const fn next_round_at(&self) -> Instant {
        self.next_round_at
    }

    /// Has the settle time just come to its end, so that a round is due that ends it? True once.
    pub(super) fn settling_is_over(&mut self, dispatch: &Dispatch) -> bool {
        let Some(settling) = &mut self.settling else {
            return false;
        };
        let comes = !settling.over && dispatch.now >= settling.until;
        settling.over |= comes;
        comes
    }

    /// Has the settle time come to its end that stood in for the barrier, so that nobody has been told `Held` yet?
    pub(super) fn has_settled_unheld(&mut self, dispatch: &Dispatch) -> bool {
        let Some(settling) = &mut self.settling else {
            return false;
        };
        let ends = !settling.held && dispatch.now >= settling.until;
        settling.over |= ends;
        ends
    }

    /// The disk has been open, and again only the settle time stands in for the barrier: where nobody has been told `Held`
    /// yet, it begins anew.
    pub(super) fn settle_anew(&mut self, dispatch: &Dispatch) {
        if let Some(settling) = &mut self.settling
            && !settling.held
        {
            settling.until = dispatch.now + dispatch.config.times.settle;
            settling.over = false;
        }
    }

    /// Tells `Owner` when this clean round was sent after the settle time.
    pub(super) fn settle_by_round(
        &mut self,
        dispatch: &mut Dispatch,
        sent_at: Instant,
        key: Option<Key>,
    ) {
        if self
            .settling
            .as_ref()
            .is_some_and(|settling| sent_at >= settling.until)
        {
            self.settle(dispatch, key);
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.settling.is_none()
    }

    /// Is it time for a round? Moves the grid on when it is.
    pub(super) fn round_is_due(&mut self, dispatch: &mut Dispatch) -> bool {
        if dispatch.now < self.next_round_at {
            return false;
        }
        let times = dispatch.config.times;
        let by = dispatch.now.saturating_since(self.next_round_at);
        if by > times.lateness {
            dispatch.tell(Event::Late { by });
        }
        while self.next_round_at <= dispatch.now {
            self.next_round_at = self.next_round_at + times.defend_interval;
        }
        true
    }

    /// Is the owner fed, so that it may defend?
    pub(super) fn may_defend(dispatch: &Dispatch, fed_at: Instant) -> bool {
        !dispatch.stands(Guard::FedToDefend)
            || dispatch.now.saturating_since(fed_at) <= dispatch.config.times.self_stop
    }

    pub(super) fn next_deadline(&self, dispatch: &Dispatch) -> Instant {
        let settling = self.settling.as_ref().filter(|settling| !settling.over);
        let settled_at = settling.map(|settling| settling.until);
        self.next_round_at
            .min(self.stops_at(dispatch))
            .min(settled_at.unwrap_or(self.next_round_at))
    }

    /// When it must stop, for a tenure that is not being defended.
    pub(super) fn end(&self, dispatch: &Dispatch) -> Instant {
        self.stops_at(dispatch)
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        self.proved_at = normal(self.proved_at, now);
        self.next_round_at = normal(self.next_round_at, now);
        if let Some(settling) = &mut self.settling {
            settling.until = normal(settling.until, now);
        }
        self.succession.normalize();
    }
}

/// From when on a clean round proves: its send, for by the time of its reply others may have acted.
fn proof(dispatch: &Dispatch, sent_at: Instant, replied_at: Instant) -> Instant {
    if dispatch.stands(Guard::ProofIsSendTime) {
        sent_at
    } else {
        replied_at
    }
}

/// Is a reply to what was sent then too old to prove anything?
pub(super) fn is_stale(dispatch: &Dispatch, sent_at: Instant) -> bool {
    dispatch.stands(Guard::StaleReplyIsVoid)
        && dispatch.now.saturating_since(sent_at) >= dispatch.config.times.self_stop
}
