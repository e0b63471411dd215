//! Checks that the state machines become quiescent. A group that moved back and forth forever would
//! fill the log.

use quorum_core::Instant;
use std::time::Duration;

/// Maximum number of events per second. Five nodes at their busiest reach a tenth of this.
const MOST: u64 = 50_000;

/// The event count of the current second.
#[derive(Default)]
pub(crate) struct Second {
    began: Instant,
    happened: u64,
}

impl Second {
    /// Counts an event, and returns whether the limit has just been reached.
    pub(crate) fn is_too_full(&mut self, now: Instant) -> bool {
        if now.saturating_since(self.began) >= Duration::from_secs(1) {
            *self = Self {
                began: now,
                happened: 0,
            };
        }
        self.happened += 1;
        self.happened == MOST
    }
}
