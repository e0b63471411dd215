//! The back-off of a contender after a live owner has defended against its challenge.
//!
//! A challenge is a reset, which leaves the disk unprotected until the owner reserves it again.
//! Without a back-off, one healthy waiting node would keep the disk unprotected much of the time.
//! The delay grows with each consecutive failed challenge:
//!
//! ```text
//!   reset -- 4w -- reset -- 8w -- reset -- 16w -- reset -- 16w -- ...
//! ```
//!
//! Meanwhile the contender probes once per challenge wait, which is harmless. A disk that becomes
//! free, because it was released or the dead owner's session ended, is therefore taken as fast as
//! usual. A dead owner whose reservation remains is challenged when the back-off expires, after at
//! most [`Times::longest_backoff`].

use super::{AfterRelease, Instant, Phase, Spc2, normalize_instant};
use crate::times::Times;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Backoff {
    /// The earliest time of the next reset.
    pub(super) until: Instant,
    /// Number of consecutive challenges that a live owner defeated, up to a cap.
    defeats: u32,
}

impl Backoff {
    pub(super) fn record_defeat(&mut self, now: Instant, times: &Times) {
        self.until = now + times.backoff(self.defeats);
        self.defeats = (self.defeats + 1).min(Times::DEFEATS_MAX);
    }

    pub(super) fn normalize(&mut self, now: Instant) {
        // All expired deadlines are equivalent.
        self.until = normalize_instant(self.until.max(now), now);
    }
}

impl Spc2 {
    /// Extends the back-off, because another node still holds the disk and it is too early to
    /// challenge.
    pub(super) fn continue_backoff(&mut self) {
        let next = self.dispatch.now + self.dispatch.config.times.challenge_wait;
        self.leave(AfterRelease::Rest(next.min(self.backoff.until)));
    }

    /// Cancels the back-off, because the holder has handed the disk over and no longer defends it.
    pub(super) fn on_handed_over(&mut self) {
        self.backoff = Backoff::default();
        if let Phase::Resting { until } = &mut self.phase {
            *until = (*until).min(self.dispatch.now);
        }
    }
}
