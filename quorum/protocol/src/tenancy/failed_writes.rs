//! What an owner does after a write to its log has failed.
//!
//! It waits for a clean round and claims the log again, which may use another path. If writes keep
//! failing, it releases the disk, because its defence would keep a healthy node out.

use super::{Phase, Tenancy};
use crate::Instant;
use crate::arbitration::Stopped;
use crate::times::Times;
use std::time::Duration;

/// The number of consecutive failed writes after which an owner steps down.
const FAILED_WRITES_MAX: u32 = 3;

impl Tenancy {
    /// Returns whether the term goes on. The log is claimed before the owner's work may start.
    const fn needs_log(&self) -> bool {
        matches!(self.phase, Phase::Contending | Phase::Owning)
    }

    pub(super) fn claim_again_if_proved(&mut self, proved_at: Instant) {
        let since = self.log.claim_when_proved;
        if self.needs_log() && since.is_some_and(|since| proved_at >= since) {
            self.claim_log();
        }
    }
}

impl Tenancy {
    /// Reports that a write has failed, which ends the log's handle.
    pub fn write_failed(&mut self, now: Instant) {
        self.now = now;
        if !self.needs_log() || !self.log.claimed {
            return;
        }
        self.drop_log();
        self.log.failed_writes += 1;
        if self.log.failed_writes < FAILED_WRITES_MAX {
            self.log.claim_when_proved = Some(now);
        } else {
            self.give_up_log();
        }
    }

    /// Reports that a record is durable. Only the first one after a failure needs to be reported.
    pub const fn write_succeeded(&mut self) {
        self.log.failed_writes = 0;
    }

    /// Returns how long a node waits before it contends again. If it has given the disk up, that is
    /// long enough for any waiting node to take it.
    #[must_use]
    pub fn pause_after(&self, times: &Times) -> Duration {
        /// The last place in the order in which nodes challenge again.
        const LAST_TURN: u32 = 15;
        match self.past.stopped {
            Some(Stopped::Parked) => times.challenge_wait,
            Some(Stopped::Released { .. }) if self.past.held => times.takeover_at_most(LAST_TURN),
            Some(_) | None => times.defend_interval,
        }
    }
}
