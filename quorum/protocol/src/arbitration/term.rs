//! The timers for one period of disk ownership. They track the age of the proof of ownership, the
//! next reservation check, and the settle time.
//!
//! ```text
//!  proved_at            + d        + d       ...        + s
//!  ----|----------------|----------|---------------------|------>
//!      clean round      round      round                 stops itself
//!
//!      Held ---- settle g ---- Owner
//! ```
//!
//! Invariants: the proof of ownership is the *send* time of the last successful reservation check,
//! and never decreases. Checks start on a fixed schedule, so one late check does not delay the
//! next.

use super::dispatch::{Dispatch, NORMALIZED_NOW, normalize_instant};
use super::guards::Guard;
use super::{Event, Output};
use crate::Instant;
use scsi::reservation::Key;
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Term {
    proved_at: Instant,
    next_round_at: Instant,
    settling: Option<Settling>,
    pub(super) succession: Succession,
}

/// What the current owner knows about previous owners. This bounds how long other nodes may still
/// rely on a previous owner's proof of disk ownership.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Succession {
    /// An upper bound on the send time of every successful reservation check by an earlier owner,
    /// including rounds that have yet to complete. If such a round grants a permission for some
    /// period, the permission expires no later than this time plus that period.
    ///
    /// If a full challenge wait followed the REGISTER, this is the time of the REGISTER response.
    /// If the previous owner parked, it is when the hand-over marker was read. Otherwise it is the
    /// time of the first successful reservation check's response. In SCSI-2 mode the fastest node
    /// gets the disk after a reset, so the time advances with each successful reservation check
    /// until [`Event::Owner`].
    pub earlier_owner_until: Instant,
    /// Whether the previous owner handed over the disk. If so, it and all earlier owners have
    /// stopped their work.
    pub handed_over: bool,
}

impl Succession {
    /// Returns the succession for a term whose successful reservation check completed at `now`.
    /// Used when there is no other evidence that earlier terms have ended.
    const fn proved_now(now: Instant) -> Self {
        Self {
            earlier_owner_until: now,
            handed_over: false,
        }
    }

    /// Resets the time so that equivalent machines compare equal. No decision depends on this time.
    pub(super) const fn normalize(&mut self) {
        self.earlier_owner_until = NORMALIZED_NOW;
    }
}

/// What is known about the previous owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PreviousOwner {
    /// The previous owner's pending writes could not be aborted. The new owner must wait for the
    /// settle time before it reads the log.
    MayStillWrite,
    /// The disk refuses the previous owner's writes, but that owner's unfenced work may run until
    /// the settle time is over.
    MayStillRun,
    /// The previous owner reported that it and all earlier owners have stopped, so no wait is
    /// needed.
    HasEnded,
}

/// The state from the first successful reservation check until `Owner` is emitted.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Settling {
    until: Instant,
    /// Whether this node may already read the log. If not, no barrier aborted the previous owner's
    /// writes, and the node waits for the settle time instead.
    held: bool,
    /// Whether the settle time has elapsed and a round has been requested to complete settling.
    over: bool,
}

impl Term {
    /// Starts a period of ownership, dated from its first successful reservation check.
    pub(super) fn begin(
        dispatch: &mut Dispatch,
        key: Option<Key>,
        sent_at: Instant,
        replied_at: Instant,
        before: PreviousOwner,
    ) -> Self {
        let times = dispatch.config.times;
        let proved_at = proof_time(dispatch, sent_at, replied_at);
        let settles =
            before != PreviousOwner::HasEnded && dispatch.is_enabled(Guard::SettleBeforeOwner);
        let settle = if settles {
            times.settle
        } else {
            Duration::ZERO
        };
        let held = before != PreviousOwner::MayStillWrite
            || !dispatch.is_enabled(Guard::SettleIsTheLastBarrier);
        dispatch.push(Output::ProvedUntil(proved_at + times.self_stop));
        if held {
            dispatch.emit(Event::Held { key, proved_at });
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

    /// While settling, advances the latest time at which another node may have owned the disk.
    /// Under SCSI-2, another node may have held it since the last successful reservation check.
    pub(super) fn others_may_have_held(&mut self, dispatch: &Dispatch) {
        if self.settling.is_some() {
            self.succession = Succession::proved_now(dispatch.now);
        }
    }

    /// Records a successful reservation check.
    pub(super) fn record_clean_round(
        &mut self,
        dispatch: &mut Dispatch,
        sent_at: Instant,
        replied_at: Instant,
    ) {
        let proved_at = proof_time(dispatch, sent_at, replied_at);
        if proved_at > self.proved_at {
            self.proved_at = proved_at;
            dispatch.push(Output::ProvedUntil(
                proved_at + dispatch.config.times.self_stop,
            ));
        }
        dispatch.emit(Event::Defended { proved_at });
    }

    pub(super) fn age(&self, dispatch: &Dispatch) -> Duration {
        dispatch.now.saturating_since(self.proved_at)
    }

    /// Returns whether the proof of disk ownership is so old that the owner must stop itself.
    pub(super) fn is_expired(&self, dispatch: &Dispatch) -> bool {
        dispatch.is_enabled(Guard::SelfStop) && dispatch.now >= self.stops_at(dispatch)
    }

    /// Returns whether the proof is still valid, but will not be when the next round is due.
    pub(super) fn expires_before_next_round(&self, dispatch: &Dispatch) -> bool {
        !self.is_expired(dispatch) && self.stops_at(dispatch) <= self.next_round_at
    }

    fn stops_at(&self, dispatch: &Dispatch) -> Instant {
        self.proved_at + dispatch.config.times.self_stop
    }

    /// Emits `Owner` if the settle time is over.
    pub(super) fn settle(&mut self, dispatch: &mut Dispatch, key: Option<Key>) {
        let Some(settling) = &self.settling else {
            return;
        };
        if dispatch.now < settling.until {
            return;
        }
        if !settling.held {
            dispatch.emit(Event::Held {
                key,
                proved_at: self.proved_at,
            });
        }
        dispatch.emit(Event::Owner { key });
        self.settling = None;
    }

    pub(super) const fn next_round_at(&self) -> Instant {
        self.next_round_at
    }

    /// Returns `true` on the first call after the settle time has elapsed. This triggers the
    /// reservation check that completes settling.
    pub(super) fn settling_is_over(&mut self, dispatch: &Dispatch) -> bool {
        let Some(settling) = &mut self.settling else {
            return false;
        };
        let just_elapsed = !settling.over && dispatch.now >= settling.until;
        settling.over |= just_elapsed;
        just_elapsed
    }

    /// Returns whether `Held` is due but not yet emitted, because the settle time has elapsed.
    /// Applies only when the settle time replaces the barrier.
    pub(super) fn settle_barrier_elapsed(&mut self, dispatch: &Dispatch) -> bool {
        let Some(settling) = &mut self.settling else {
            return false;
        };
        let ends = !settling.held && dispatch.now >= settling.until;
        settling.over |= ends;
        ends
    }

    /// Restarts the settle time, unless `Held` was already emitted. Used after the disk was
    /// unreserved, when waiting is again the only protection against another node's queued writes.
    pub(super) fn restart_settling(&mut self, dispatch: &Dispatch) {
        if let Some(settling) = &mut self.settling
            && !settling.held
        {
            settling.until = dispatch.now + dispatch.config.times.settle;
            settling.over = false;
        }
    }

    /// Emits `Owner` if this successful reservation check was sent after the settle time ended.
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

    /// Returns whether a reservation check is due. If so, schedules the next check.
    pub(super) fn round_is_due(&mut self, dispatch: &mut Dispatch) -> bool {
        if dispatch.now < self.next_round_at {
            return false;
        }
        let times = dispatch.config.times;
        let by = dispatch.now.saturating_since(self.next_round_at);
        if by > times.lateness {
            dispatch.emit(Event::Late { by });
        }
        while self.next_round_at <= dispatch.now {
            self.next_round_at = self.next_round_at + times.defend_interval;
        }
        true
    }

    /// Returns whether the owner may keep defending the disk. This requires a recent keep-alive
    /// from the application.
    pub(super) fn may_defend(dispatch: &Dispatch, fed_at: Instant) -> bool {
        !dispatch.is_enabled(Guard::FedToDefend)
            || dispatch.now.saturating_since(fed_at) <= dispatch.config.times.self_stop
    }

    pub(super) fn next_deadline(&self, dispatch: &Dispatch) -> Instant {
        let settling = self.settling.as_ref().filter(|settling| !settling.over);
        let settled_at = settling.map(|settling| settling.until);
        self.next_round_at
            .min(self.stops_at(dispatch))
            .min(settled_at.unwrap_or(self.next_round_at))
    }

    /// Returns when an owner that no longer defends the disk must stop itself.
    pub(super) fn undefended_stop_time(&self, dispatch: &Dispatch) -> Instant {
        self.stops_at(dispatch)
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        self.proved_at = normalize_instant(self.proved_at, now);
        self.next_round_at = normalize_instant(self.next_round_at, now);
        if let Some(settling) = &mut self.settling {
            settling.until = normalize_instant(settling.until, now);
        }
        self.succession.normalize();
    }
}

/// Returns the time at which a successful reservation check proves disk ownership. This is the send
/// time, because other nodes may have acted before the reply arrived.
fn proof_time(dispatch: &Dispatch, sent_at: Instant, replied_at: Instant) -> Instant {
    if dispatch.is_enabled(Guard::ProofIsSendTime) {
        sent_at
    } else {
        replied_at
    }
}

/// Returns whether the reply to a command sent at `sent_at` is too old to prove disk ownership.
pub(super) fn is_stale(dispatch: &Dispatch, sent_at: Instant) -> bool {
    dispatch.is_enabled(Guard::StaleReplyIsVoid)
        && dispatch.now.saturating_since(sent_at) >= dispatch.config.times.self_stop
}
