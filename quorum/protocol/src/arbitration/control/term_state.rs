//! What the client of an arbiter may do during one term.
//!
//! ```text
//!   held ──► owner          every clean round extends proved_until
//!     └───────┴──► fenced   permanently, by the self-stop timer, the machine or the clock
//! ```
//!
//! The control, the self-stop timer and the client's threads all use this state, so a real arbiter
//! keeps it under a lock.
//!
//! Invariants:
//! * An expired proof grants nothing, even if nobody has called [`TermState::expire`].
//! * `proved_until` never decreases, and a fenced term never becomes valid again.
//! * A term grants nothing while the disk is retaken after a power loss.
//! * After a stall of the host, a write waits for a proof that was sent since.

use super::super::Succession;
use crate::Instant;
use crate::tenancy::DiskAccessRight;
use crate::times::Times;
use scsi::reservation::Key;
use std::time::Duration;

/// Where a driver keeps the state of its latest term.
pub trait Terms {
    /// Makes `term` the latest.
    fn begin(&mut self, term: TermState);

    /// Calls `act` on the latest term, if there is one. The time must be read while no other
    /// thread can use the term, or a proof could be extended after a client has seen it expire.
    fn update<T>(&mut self, act: impl FnOnce(&mut TermState, Instant) -> T) -> Option<T>;
}

/// The state of one term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TermState {
    /// The key that holds the disk, or `None` under SCSI-2.
    pub key: Option<Key>,
    /// Whether the settle time is over.
    pub is_owner: bool,
    /// What is known about earlier owners.
    pub succession: Succession,
    /// Whether the term could resume after a pause of the disk that began now.
    pub can_outlast_pause: bool,
    /// How long the last clean round took.
    pub last_round: Option<Duration>,
    /// Whether a hand-over has begun. The disk is still defended, so that the mark can be written.
    pub is_relinquished: bool,
    pub(super) is_retaking: bool,
    /// Whether the host has stalled since the last proof.
    pub(super) has_stalled: bool,
    proved_until: Instant,
    self_stop: Duration,
    fenced_by: Option<FencedBy>,
    /// When the driver last checked its clocks for a stall.
    checked_at: Instant,
    /// The longest interval between two such checks on a host that is not stalled.
    check_interval: Duration,
}

/// The cause of permanent fencing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FencedBy {
    /// The arbiter lost the disk, or its client released it.
    Revocation,
    /// Ownership was not proved in time.
    Expiry,
}

/// The result of offering a new proof to a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Extension {
    /// Ownership is proved until the new time.
    Extended,
    /// The term was already revoked, so the proof has no effect.
    GivenUp,
    /// The proof has arrived after the last one expired, and is void.
    TooLate,
}

/// Whether the disk may be written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteAccess {
    /// It may.
    Granted,
    /// The host has stalled, or may have. Ask again after the term has changed or expired.
    Wait,
    /// The term is over or suspended.
    Denied,
}

impl TermState {
    /// Creates the state of a term whose first clean round has just ended.
    #[must_use]
    pub fn new(now: Instant, key: Option<Key>, proved_until: Instant, times: &Times) -> Self {
        Self {
            key,
            is_owner: false,
            succession: Succession {
                earlier_owner_until: now,
                handed_over: false,
            },
            can_outlast_pause: false,
            last_round: None,
            is_relinquished: false,
            is_retaking: false,
            has_stalled: false,
            proved_until,
            self_stop: times.self_stop,
            fenced_by: None,
            checked_at: now,
            // A longer gap means that a round has started late.
            check_interval: times.defend_interval + times.lateness,
        }
    }

    /// Returns when the proof expires.
    #[must_use]
    pub const fn proved_until(&self) -> Instant {
        self.proved_until
    }

    /// Returns when the last clean round was sent.
    #[must_use]
    pub fn last_proof(&self) -> Instant {
        self.proved_until - self.self_stop
    }

    /// Returns whether the term is over.
    #[must_use]
    pub fn is_fenced(&self, at: Instant) -> bool {
        self.fenced_by.is_some() || at >= self.proved_until
    }

    /// Returns the state of the reservation, which outlasts the beginning of a hand-over.
    #[must_use]
    pub fn access_right(&self, at: Instant) -> DiskAccessRight {
        let proved_until = self.proved_until;
        if self.is_fenced(at) {
            DiskAccessRight::Over { proved_until }
        } else if self.is_retaking {
            DiskAccessRight::Retaking { proved_until }
        } else {
            DiskAccessRight::Proved {
                until: proved_until,
            }
        }
    }

    /// Returns whether the client may act as the owner.
    #[must_use]
    pub fn may_act(&self, at: Instant) -> bool {
        !self.is_retaking && !self.is_relinquished && !self.is_fenced(at)
    }

    /// Returns whether the disk may be written, including the writes of a hand-over.
    #[must_use]
    pub fn write_access(&self, at: Instant) -> WriteAccess {
        // If the check is overdue, the host may have stalled without the driver having noticed.
        let is_overdue = at.saturating_since(self.checked_at) > self.check_interval;
        if self.is_retaking || self.is_fenced(at) {
            WriteAccess::Denied
        } else if self.has_stalled || is_overdue {
            WriteAccess::Wait
        } else {
            WriteAccess::Granted
        }
    }

    /// Offers a proof that lasts until `until`.
    pub fn extend(&mut self, at: Instant, until: Instant) -> Extension {
        if self.fenced_by == Some(FencedBy::Revocation) {
            return Extension::GivenUp;
        }
        if self.is_fenced(at) {
            self.fenced_by = Some(FencedBy::Expiry);
            return Extension::TooLate;
        }
        self.last_round = Some(at.saturating_since(until - self.self_stop));
        self.proved_until = self.proved_until.max(until);
        Extension::Extended
    }

    /// Records a check of the clocks, and whether it found a stall.
    pub const fn record_clock_check(&mut self, at: Instant, has_stalled: bool) {
        self.checked_at = at;
        self.has_stalled |= has_stalled;
    }

    /// Fences the term permanently, even if its proof has not expired.
    pub fn revoke(&mut self) {
        self.fenced_by.get_or_insert(FencedBy::Revocation);
    }

    /// Fences the term as if its proof had expired, so that the arbiter stops at its next round.
    pub fn forfeit(&mut self) {
        self.fenced_by.get_or_insert(FencedBy::Expiry);
    }

    /// Fences the term permanently if its proof has expired, and returns whether this call did.
    pub fn expire(&mut self, at: Instant) -> bool {
        let expires = self.fenced_by.is_none() && self.is_fenced(at);
        if expires {
            self.fenced_by = Some(FencedBy::Expiry);
        }
        expires
    }

    /// Returns when the self-stop timer must call [`Self::expire`], unless the term is fenced.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.fenced_by.is_none().then_some(self.proved_until)
    }
}
