//! Group commit: decides how long a change waits for the next changes of clients that have just
//! received a reply. This module is pure.
//!
//! ```text
//!   replies ─► the clients send again ─┬─► the last request arrives ─┬─► one log write, and
//!                                      └─► none arrives for a while ─┘   one message per member
//! ```
//!
//! Clients that send changes back to back would otherwise split into small batches, each of which
//! costs a write, messages, and wake-ups on every node. A lone client never waits.
//!
//! Clients that do not send again promptly make the others wait for nothing, so waiting backs off
//! exponentially.

use quorum_core::Instant;
use std::time::Duration;

/// Idle time after which no further request is expected. On two slow and busy processors, the first
/// of sixteen clients needs more than half of this to send again.
const PATIENCE: Duration = Duration::from_micros(800);

/// Maximum time that a request is delayed.
const WAIT_MAX: Duration = Duration::from_millis(2);

/// Number of batches that skip waiting after a fruitless wait. It doubles with each consecutive
/// fruitless wait.
const GROUPS_WITHOUT: u32 = 8;
const GROUPS_WITHOUT_MAX: u32 = 512;

/// Tracks the clients that may send another change immediately.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Company {
    /// Number of clients that recently got a reply and have not sent a request since.
    away: usize,
    /// The time until which those clients are expected.
    until: Instant,
    /// Number of requests in the current batch.
    came: usize,
    /// When the first request of the batch arrived.
    since: Instant,
    /// Number of further batches that are flushed without waiting.
    without: u32,
    /// Number of batches skipped after the last fruitless wait; reset to zero once most expected
    /// clients arrive.
    were_without: u32,
}

impl Company {
    /// Records that this many clients have received a reply.
    pub(super) fn answered(&mut self, now: Instant, callers: usize) {
        self.look_for(now);
        self.away += callers;
        self.until = now + PATIENCE;
    }

    /// Records that a client has sent a request.
    pub(super) fn asked(&mut self, now: Instant) {
        self.look_for(now);
        if self.came == 0 {
            self.since = now;
        }
        self.came += 1;
        self.away = self.away.saturating_sub(1);
        self.until = now + PATIENCE;
    }

    /// Stops expecting clients that have been idle for too long.
    fn look_for(&mut self, now: Instant) {
        if now >= self.until {
            self.away = 0;
        }
    }

    /// Returns when to flush the batch if no further request arrives, or `None` to flush it now.
    pub(super) fn waits(&self, now: Instant) -> Option<Instant> {
        let until = self.until.min(self.since + WAIT_MAX);
        (self.away > 0 && self.without == 0 && now < until).then_some(until)
    }

    /// Records that the batch is flushed, and updates the backoff.
    pub(super) fn go(&mut self) {
        let came = std::mem::take(&mut self.came);
        if self.without > 0 {
            self.without -= 1;
        } else if self.away > came {
            let more = self.were_without * 2;
            self.were_without = more.clamp(GROUPS_WITHOUT, GROUPS_WITHOUT_MAX);
            self.without = self.were_without;
        } else {
            self.were_without = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_micros(10);

    /// Returns a batcher whose clients have all just received a reply.
    fn after(callers: usize) -> (Company, Instant) {
        let (mut company, now) = (Company::default(), Instant::ZERO + Duration::from_secs(1));
        company.answered(now, callers);
        (company, now)
    }

    #[test]
    fn one_caller_never_waits() {
        let (mut company, mut now) = after(1);
        for _ in 0..10 {
            now = now + STEP;
            company.asked(now);
            assert_eq!(company.waits(now), None);
            company.go();
            company.answered(now, 1);
        }
    }

    #[test]
    fn those_who_were_answered_together_go_together() {
        let (mut company, mut now) = after(3);
        for _ in 0..2 {
            now = now + STEP;
            company.asked(now);
            assert_eq!(company.waits(now), Some(now + PATIENCE));
        }
        company.asked(now);
        assert_eq!(company.waits(now), None);
    }

    #[test]
    fn nobody_waits_for_those_who_were_answered_long_ago() {
        let (mut company, now) = after(3);
        let later = now + PATIENCE;
        company.asked(later);
        assert_eq!(company.waits(later), None);
        company.go();
        company.answered(later, 1);
        company.asked(later + STEP);
        assert_eq!(company.waits(later + STEP), None);
    }

    #[test]
    fn one_that_stays_away_is_waited_for_once() {
        let (mut company, now) = after(3);
        company.asked(now);
        company.asked(now);
        assert_eq!(company.waits(now + STEP), Some(now + PATIENCE));
        let later = now + PATIENCE;
        assert_eq!(company.waits(later), None);
        company.go();
        company.answered(later, 2);
        company.asked(later);
        company.asked(later);
        assert_eq!(company.waits(later), None);
    }

    #[test]
    fn callers_who_come_slowly_do_not_hold_up_the_first_one_for_long() {
        let (mut company, first) = after(100);
        company.asked(first);
        let mut now = first;
        while let Some(until) = company.waits(now) {
            now = until.min(now + PATIENCE / 2);
            company.asked(now);
        }
        assert_eq!(now, first + WAIT_MAX);
    }

    #[test]
    fn waits_in_vain_become_seldom() {
        let (mut company, mut now) = after(3);
        let mut in_vain = Vec::new();
        for group in 0..60 {
            company.asked(now);
            if let Some(until) = company.waits(now) {
                in_vain.push(group);
                now = until;
            }
            company.go();
            company.answered(now, 3);
        }
        assert_eq!(in_vain, [0, 9, 26, 59]);
    }
}
