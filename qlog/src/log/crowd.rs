//! The pure batching policy: how long a batch stays open for the committers of the previous one.
//!
//! ```text
//! flushed ─► the batch's committers wake ─► they append again ─► the last to arrive leads
//!                                           the first waits for the rest, with a timeout
//! ```
//!
//! Without this wait, threads that commit in a loop would split into two groups, those that arrived
//! before a write and those that arrived during it, and each group would pay for its own flush.
//! Waiting pays off if gathering takes less time than a write. Waiters sleep, and the committer
//! that completes the batch leads at once.
//!
//! Only the second-to-last committer, which arrives just before the write starts, spins for its
//! completion. It sleeps for half a write and then polls, so that neither it nor its CPU has to be
//! woken, and it wakes half of the other waiters. Spinning costs CPU time, so it is used only for a
//! batch that has just gathered, and not when the CPUs are contended.
//!
//! The first waiter's timeout is longer than a write. Otherwise it would fire during every write
//! and take a CPU away from it. This makes a timed-out wait more expensive, so such waits back off
//! exponentially.
//!
//! Invariant: while committers wait for a batch to fill and no write is in flight, one of them has
//! a timeout after which it leads.

use crate::ids::Lsn;
use std::time::Duration;

/// Upper limit of the wait, which is otherwise `WAIT_PERCENT` of the last write's duration.
const PATIENCE_MAX: Duration = Duration::from_micros(500);
const PATIENCE_PERCENT: u32 = 150;

/// Number of batches written without waiting after a timeout. It doubles with each consecutive
/// timeout.
const BATCHES_WITHOUT: u32 = 8;
const BATCHES_WITHOUT_MAX: u32 = 512;

/// The longest write for which spinning is used. For longer writes, wake-up latency matters little.
const LOOK_OUT_MAX: Duration = Duration::from_micros(300);

/// Number of batches without spinning after a spinning thread was preempted.
const BATCHES_UNSEEN: u32 = 512;

/// Tracks the committers and decides when a batch is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Crowd {
    /// The number of threads in `commit` with a record in the open batch.
    present: u32,
    /// The number of committers in the batch in flight.
    in_flight: u32,
    /// The number of committers expected to join the open batch.
    expected: u32,
    /// The record of the first waiter, which is the one with the timeout.
    waker: Option<Lsn>,
    /// The number of batches still to be written without waiting.
    without: u32,
    /// The length of the last backoff in batches, or 0 if a wait has succeeded since.
    were_without: u32,
    last_write: Duration,
    /// The number of batches still to be written without spinning.
    unseen: u32,
}

/// A committer's next action when no write is in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// Write the batch, because all expected committers have arrived or waiting is disabled.
    Lead,
    /// Sleep until a write completes. Another committer has the timeout.
    Sleep,
    /// Sleep, but lead once this timeout expires.
    SleepAtMost(Duration),
    /// Sleep for `after`, then spin until the write that should have started completes. Lead if
    /// there was none.
    LookOut { after: Duration, at_most: Duration },
}

impl Crowd {
    /// Records that another thread has entered `commit`.
    pub(super) fn arrive(&mut self) {
        self.present += 1;
    }

    /// Returns whether any committer is waiting for the open batch.
    pub(super) const fn is_present(&self) -> bool {
        self.present > 0
    }

    /// Returns the next action for the committer of `lsn`.
    pub(super) fn step(&mut self, lsn: Lsn) -> Step {
        let patience = self.patience();
        if self.present >= self.expected || self.without > 0 || patience.is_zero() {
            return Step::Lead;
        }
        let is_waker = *self.waker.get_or_insert(lsn) == lsn;
        let is_last_but_one = self.present + 1 == self.expected;
        if is_last_but_one && self.unseen == 0 && self.last_write <= LOOK_OUT_MAX {
            return Step::LookOut {
                after: self.last_write / 2,
                at_most: patience,
            };
        }
        if is_waker {
            Step::SleepAtMost(patience)
        } else {
            Step::Sleep
        }
    }

    /// Suspends spinning, because a spinning thread was preempted.
    pub(super) const fn processors_are_busy(&mut self) {
        self.unseen = BATCHES_UNSEEN;
    }

    fn patience(&self) -> Duration {
        (self.last_write * PATIENCE_PERCENT / 100).min(PATIENCE_MAX)
    }

    /// Handles a timeout of the committer of `lsn`. Returns whether that committer should lead.
    pub(super) fn give_up(&mut self, lsn: Lsn) -> bool {
        let is_due = self.waker == Some(lsn);
        if is_due {
            let more = self.were_without * 2;
            self.were_without = more.clamp(BATCHES_WITHOUT, BATCHES_WITHOUT_MAX);
            self.without = self.were_without;
        }
        is_due
    }

    /// Records that the open batch has been sealed.
    pub(super) fn seal(&mut self) {
        if self.waker.is_some() && self.without == 0 {
            self.were_without = 0;
        }
        self.in_flight = std::mem::take(&mut self.present);
        self.waker = None;
        self.without = self.without.saturating_sub(1);
        self.unseen = self.unseen.saturating_sub(1);
    }

    /// Records that the batch in flight became durable after `took`. Its committers are expected to
    /// join those that arrived during the write.
    pub(super) fn flushed(&mut self, took: Duration) {
        self.expected = self.in_flight + self.present;
        self.last_write = took;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE: Duration = Duration::from_micros(100);
    const PATIENCE: Duration = Duration::from_micros(150);
    const LOOK_OUT: Step = Step::LookOut {
        after: Duration::from_micros(50),
        at_most: PATIENCE,
    };

    /// Returns the state after writing a batch of `committers`, during which `meanwhile` more
    /// arrived.
    fn after(committers: u32, meanwhile: u32) -> Crowd {
        let mut crowd = Crowd::default();
        (0..committers).for_each(|_| crowd.arrive());
        crowd.seal();
        (0..meanwhile).for_each(|_| crowd.arrive());
        crowd.flushed(WRITE);
        crowd
    }

    #[test]
    fn one_committer_never_waits() {
        let mut crowd = Crowd::default();
        for lsn in 1..10 {
            crowd.arrive();
            assert_eq!(crowd.step(Lsn(lsn)), Step::Lead);
            crowd.seal();
            crowd.flushed(WRITE);
        }
    }

    #[test]
    fn the_first_waits_by_the_clock_the_last_but_one_looks_out_and_the_last_leads() {
        let mut crowd = after(4, 0);
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(10)), Step::SleepAtMost(PATIENCE));
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(11)), Step::Sleep);
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(12)), LOOK_OUT);
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(13)), Step::Lead);
    }

    #[test]
    fn nobody_looks_out_on_busy_processors_or_for_a_long_write() {
        let mut crowd = after(2, 0);
        crowd.processors_are_busy();
        for batch in 0..BATCHES_UNSEEN {
            crowd.arrive();
            let lsn = Lsn(u64::from(batch));
            assert_eq!(crowd.step(lsn), Step::SleepAtMost(PATIENCE));
            crowd.arrive();
            crowd.seal();
            crowd.flushed(WRITE);
        }
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(1000)), LOOK_OUT);
        crowd.last_write = LOOK_OUT_MAX * 2;
        assert_eq!(crowd.step(Lsn(1000)), Step::SleepAtMost(PATIENCE_MAX));
    }

    #[test]
    fn those_who_came_during_a_write_wait_for_those_who_were_in_it() {
        let mut crowd = after(2, 2);
        assert_eq!(crowd.step(Lsn(10)), Step::SleepAtMost(PATIENCE));
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(12)), LOOK_OUT);
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(13)), Step::Lead);
    }

    #[test]
    fn the_clock_of_a_batch_that_was_sealed_leads_nothing() {
        let mut crowd = after(2, 0);
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(10)), LOOK_OUT);
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(11)), Step::Lead);
        crowd.seal();
        assert!(!crowd.give_up(Lsn(10)));
        crowd.flushed(WRITE);
        crowd.arrive();
        // No committer has a timeout now, so the next one must get it.
        assert_eq!(crowd.step(Lsn(12)), LOOK_OUT);
    }

    #[test]
    fn a_wait_in_vain_is_not_repeated_at_once() {
        let mut crowd = after(2, 0);
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(10)), LOOK_OUT);
        assert!(crowd.give_up(Lsn(10)));
        assert_eq!(crowd.step(Lsn(10)), Step::Lead);
        crowd.seal();
        crowd.arrive();
        crowd.flushed(WRITE);
        assert_eq!(crowd.step(Lsn(11)), Step::Lead);
    }

    #[test]
    fn waits_in_vain_become_seldom() {
        let mut crowd = after(2, 0);
        let mut in_vain = Vec::new();
        for batch in 0..60 {
            crowd.arrive();
            if crowd.step(Lsn(batch)) != Step::Lead {
                assert!(crowd.give_up(Lsn(batch)));
                in_vain.push(batch);
            }
            crowd.seal();
            crowd.flushed(WRITE);
            // Pretend that the batch had a second committer, which does not return.
            crowd.expected = 2;
        }
        assert_eq!(in_vain, [0, 8, 24, 56]);
    }

    #[test]
    fn a_slow_disk_does_not_make_anybody_wait_for_long() {
        let mut crowd = after(2, 0);
        crowd.flushed(Duration::from_secs(5));
        crowd.arrive();
        assert_eq!(crowd.step(Lsn(10)), Step::SleepAtMost(PATIENCE_MAX));
    }
}
