//! Lets a driver sleep until a polled machine has work.

use crate::Instant;

/// A machine that its driver polls after each input, and at the times that it names.
pub trait Timed {
    /// Returns the times from which a poll may do something without any further input. The driver
    /// ignores those that had passed at its last poll.
    fn timers(&self) -> impl Iterator<Item = Instant>;
}
