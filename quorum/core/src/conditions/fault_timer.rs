//! Decides when a fault that comes and goes is reported, and when it has ended.
//!
//! Invariants:
//! * the failures add up until the thing has worked for [`RECOVERY_TIME`] without one, so flapping
//!   is a fault too;
//! * a time without evidence counts neither way, so it ends no fault.

use super::Truth;
use crate::Instant;
use std::time::Duration;

/// How long something must work before its earlier failures are forgotten.
pub const RECOVERY_TIME: Duration = Duration::from_secs(10);

/// The recent failures of one link or disk.
#[derive(Clone, Copy, Debug)]
pub struct FaultTimer {
    /// The sum of failures at which the fault is reported.
    limit: Duration,
    /// The last observation, which holds until the next.
    last: (Instant, Truth),
    /// The sum of the failures, or `None` if there has been none since the last recovery.
    failed_for: Option<Duration>,
    worked_for: Duration,
}

impl FaultTimer {
    /// Creates a timer that reports a fault once its failures add up to `limit`.
    #[must_use]
    pub const fn new(limit: Duration) -> Self {
        Self {
            limit,
            last: (Instant::ZERO, Truth::Unknown),
            failed_for: None,
            worked_for: Duration::ZERO,
        }
    }

    /// Records whether the fault is present from `now` on.
    pub fn observe(&mut self, now: Instant, fault: Truth) {
        *self = self.advanced_to(now);
        self.last.1 = fault;
        if fault == Truth::True {
            self.failed_for.get_or_insert_default();
            self.worked_for = Duration::ZERO;
        }
    }

    /// Records a failure that is certain, so that it is reported at once.
    pub fn confirm(&mut self, now: Instant) {
        self.observe(now, Truth::True);
        self.failed_for = self.failed_for.max(Some(self.limit));
    }

    /// Returns whether the last observation was a failure.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.last.1 == Truth::True
    }

    /// Returns whether there is a failure without a recovery after it.
    #[must_use]
    pub fn is_suspect(&self, now: Instant) -> bool {
        self.advanced_to(now).failed_for.is_some()
    }

    /// Returns whether the fault is reported.
    #[must_use]
    pub fn is_reported(&self, now: Instant) -> bool {
        self.advanced_to(now).failed_for >= Some(self.limit)
    }

    /// Returns when the fault begins or ends unless an observation says otherwise.
    #[must_use]
    pub fn due_at(&self) -> Option<Instant> {
        let ((at, fault), failed_for) = (self.last, self.failed_for?);
        match fault {
            Truth::True => Some(at + self.limit.checked_sub(failed_for)?),
            Truth::False => Some(at + RECOVERY_TIME.checked_sub(self.worked_for)?),
            Truth::Unknown => None,
        }
    }

    fn advanced_to(mut self, now: Instant) -> Self {
        let (at, fault) = self.last;
        let span = now.saturating_since(at);
        match fault {
            Truth::True => self.failed_for = self.failed_for.map(|sum| sum + span),
            Truth::False => self.worked_for += span,
            Truth::Unknown => {}
        }
        self.failed_for
            .take_if(|_| self.worked_for >= RECOVERY_TIME);
        self.last.0 = now.max(at);
        self
    }
}
