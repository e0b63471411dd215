//! Schedules and counts the attempts of one health check.
//!
//! Invariants:
//! * one attempt runs at a time;
//! * before the first pass, no failure counts until `start_within` has elapsed;
//! * a pass resets the count, and an inconclusive attempt leaves it unchanged.

use super::{Limits, Readiness, Verdict};
use crate::Instant;
use std::time::Duration;

/// The grid of periodic attempts, in milliseconds. Checks in the same slot share one wake-up.
const SLOT_MS: u64 = 50;

/// The number of slots over which the first attempts are spread after a service restart or a thaw.
const SPREAD_SLOTS: u64 = 20;

/// The bounds of the pause between attempts while a resource starts. Within them the pause is a
/// tenth of the time so far, so polling adds little to a failover.
const START_PAUSE_MIN: Duration = Duration::from_millis(50);
const START_PAUSE_MAX: Duration = Duration::from_millis(100);

/// The result of one attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Attempt {
    /// The resource works.
    Passed,
    /// The resource does not work, for this reason.
    Failed(String),
    /// The node could not make the attempt, so a restart of the resource would not help.
    Inconclusive(String),
}

/// The state machine of one watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tally {
    limits: Limits,
    readiness: Readiness,
    created: Instant,
    has_passed: bool,
    due: Option<Instant>,
    /// The number of failures that count towards the limit.
    failures: u32,
    /// When the first failed attempt since the last pass began.
    failing_since: Option<Instant>,
    reported: Option<Verdict>,
}

impl Tally {
    /// Begins a watch. Its `serial` spreads the first attempts of many watches.
    #[must_use]
    pub fn new(now: Instant, limits: Limits, readiness: Readiness, serial: u64) -> Self {
        let due = if readiness == Readiness::Awaited {
            now
        } else {
            let now_ms = u64::try_from(now.elapsed_since_zero().as_millis()).unwrap_or(0);
            let slot = now_ms / SLOT_MS + serial % SPREAD_SLOTS;
            Instant::since_zero(Duration::from_millis(slot * SLOT_MS))
        };
        Self {
            has_passed: matches!(readiness, Readiness::Passed(_)),
            limits,
            readiness,
            created: now,
            due: Some(due),
            failures: 0,
            failing_since: None,
            reported: None,
        }
    }

    /// Returns when the next attempt is due, or `None` once the check is exhausted.
    #[must_use]
    pub const fn next_attempt(&self) -> Option<Instant> {
        self.due
    }

    /// Returns whether the resource waits for this check to go online.
    #[must_use]
    pub fn is_starting(&self) -> bool {
        !self.has_passed && self.readiness == Readiness::Awaited
    }

    /// Records an attempt that ran from `began` until `now`. Returns the verdict if it has changed.
    pub fn record(&mut self, began: Instant, now: Instant, attempt: Attempt) -> Option<Verdict> {
        let verdict = self.evaluate(began, now, attempt);
        self.due = match verdict {
            Verdict::Exhausted { .. } => None,
            Verdict::Passing | Verdict::Failing(_) => Some(self.schedule(began, now)),
        };
        let before = self.reported.replace(verdict.clone());
        (before != self.reported).then_some(verdict)
    }

    fn evaluate(&mut self, began: Instant, now: Instant, attempt: Attempt) -> Verdict {
        let why = match attempt {
            Attempt::Passed => {
                (self.has_passed, self.failures, self.failing_since) = (true, 0, None);
                return Verdict::Passing;
            }
            Attempt::Inconclusive(why) if !self.is_starting() => return Verdict::Failing(why),
            Attempt::Failed(why) | Attempt::Inconclusive(why) => why,
        };
        let since = *self.failing_since.get_or_insert(began);
        let within = self.limits.start_within;
        if !self.has_passed && now < self.created + within {
            return Verdict::Failing(why);
        }
        self.failures += 1;
        let why = match self.failures {
            _ if self.is_starting() => {
                format!("its health check did not pass within {within:?}: {why}")
            }
            count if count < self.limits.failures => return Verdict::Failing(why),
            1 => format!("its health check failed: {why}"),
            count => format!("its health check failed {count} times in a row: {why}"),
        };
        Verdict::Exhausted { why, since }
    }

    fn schedule(&self, began: Instant, now: Instant) -> Instant {
        if self.is_starting() {
            let pause = now.saturating_since(self.created) / 10;
            return now + pause.clamp(START_PAUSE_MIN, START_PAUSE_MAX);
        }
        let nanos = u64::from(began.elapsed_since_zero().subsec_nanos());
        let slot_start = began - Duration::from_nanos(nanos % (SLOT_MS * 1_000_000));
        now.max(slot_start + self.limits.interval)
    }
}
