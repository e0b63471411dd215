//! Decides when a failed resource is restarted on the same node.
//!
//! The first restart is immediate, which works for most programs that have exited. Later restarts
//! are delayed. The resource may be waiting for something outside its group, such as a database,
//! and would otherwise use up its restarts at once. Delays are shorter for a resource that has
//! never run on this node. Another node may be able to run it, and the operator who just created it
//! is waiting for the error.
//!
//! A failure is *excused* if a group that this one needs is down. It is delayed like any other, but
//! does not count towards the limit.

use super::monitor::Restart;
use crate::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// Restart delays for a resource that has run here before, indexed by the number of recent
/// failures.
const DELAYS: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_secs(5),
    Duration::from_secs(15),
    Duration::from_secs(30),
];

/// Restart delays for a resource that has never run here.
const INITIAL_DELAYS: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
];

/// How long a resource must be online to count as having run. A misconfigured program exits sooner.
const COUNTED_RUN_TIME_MIN: Duration = Duration::from_secs(1);

/// How long a failure counts as recent, and how long a resource must be online to count as stable.
pub(super) const STABLE_AFTER: Duration = Duration::from_mins(1);

/// A restart that counts towards the limit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Counted {
    at: Instant,
    /// How long this restart and the later ones have spent starting.
    starting: Duration,
}

/// The failures of one resource on this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Restarts {
    /// The restarts within the policy's period.
    counted: VecDeque<Counted>,
    /// The earliest time of the next restart.
    restart_at: Option<Instant>,
    /// When the present start began.
    starting_since: Option<Instant>,
    /// How long the last start took to succeed or fail.
    last_start: Duration,
    online_since: Option<Instant>,
    has_run: bool,
    /// The number of failures since the resource was last stable.
    streak: u32,
    /// Whether one of those was a check that had passed before.
    has_failed_check: bool,
    /// The number of excused failures in the present outage of a needed group.
    excused: usize,
}

impl Restarts {
    /// Creates the history for a resource that was running before this service started.
    pub(super) fn already_running() -> Self {
        Self {
            has_run: true,
            ..Self::default()
        }
    }

    /// Forgets all failures.
    pub(super) fn reset(&mut self) {
        *self = Self {
            online_since: self.online_since,
            ..Self::default()
        };
    }

    pub(super) const fn record_start(&mut self, now: Instant) {
        self.starting_since = Some(now);
    }

    pub(super) fn record_online(&mut self, now: Instant) {
        self.end_start(now);
        self.online_since = Some(now);
    }

    fn end_start(&mut self, now: Instant) {
        if let Some(since) = self.starting_since.take() {
            self.last_start = now.saturating_since(since);
        }
    }

    /// Returns whether the resource has been online long enough to show that it can run here.
    pub(super) fn is_stable(&self, now: Instant) -> bool {
        let online_since = self.online_since;
        online_since.is_some_and(|since| now.saturating_since(since) >= STABLE_AFTER)
    }

    /// Returns the number of failures since the resource was last stable.
    pub(super) fn streak(&self, now: Instant) -> u32 {
        if self.is_stable(now) { 0 } else { self.streak }
    }

    /// Returns whether the resource was restarted for a failed check, and is not stable yet.
    pub(super) fn follows_failed_check(&self, now: Instant) -> bool {
        self.has_failed_check && !self.is_stable(now)
    }

    /// Records a failure. If a restart follows, either `count` or `excuse` must schedule it.
    pub(super) fn record_failure(&mut self, now: Instant, is_of_check: bool) {
        self.end_start(now);
        self.streak = self.streak(now).saturating_add(1);
        self.has_failed_check = self.follows_failed_check(now) || is_of_check;
        let online_since = self.online_since.take();
        self.has_run |=
            online_since.is_some_and(|since| now.saturating_since(since) >= COUNTED_RUN_TIME_MIN);
    }

    /// Schedules a restart that does not count, and returns its delay.
    pub(super) fn excuse(&mut self, now: Instant) -> Duration {
        let delay = DELAYS[self.excused.min(DELAYS.len() - 1)];
        (self.excused, self.has_failed_check) = (self.excused.saturating_add(1), false);
        self.restart_at = Some(now + delay).filter(|until| *until > now);
        delay
    }

    /// Excuses the recent failures, because a resource often notices an outage before the cluster.
    pub(super) fn excuse_recent(&mut self, now: Instant) {
        let before = self.counted.len();
        self.counted
            .retain(|one| now.saturating_since(one.at) >= STABLE_AFTER);
        (self.excused, self.has_failed_check) = (before - self.counted.len(), false);
    }

    /// Ends the delay after an excused failure.
    pub(super) fn end_excuse(&mut self) {
        if std::mem::take(&mut self.excused) > 0 {
            self.restart_at = None;
        }
    }

    /// Schedules a restart that counts. Returns its delay, or `None` if no restarts are left.
    pub(super) fn count(&mut self, now: Instant, policy: Restart) -> Option<Duration> {
        // Starts and restart delays do not count as failure-free time. Otherwise long ones would
        // outlast the period over which restarts are counted, and the group would never move.
        let last_start = std::mem::take(&mut self.last_start);
        for one in &mut self.counted {
            one.starting += last_start;
        }
        let is_old = |one: &Counted| now.saturating_since(one.at + one.starting) >= policy.within;
        while self.counted.front().is_some_and(is_old) {
            self.counted.pop_front();
        }
        if self.counted.len() >= policy.times as usize {
            return None;
        }
        let recent = self.counted.iter();
        let recent = recent.filter(|one| now.saturating_since(one.at) < STABLE_AFTER);
        let delays = if self.has_run { DELAYS } else { INITIAL_DELAYS };
        let delay = delays[recent.count().min(delays.len() - 1)];
        for one in &mut self.counted {
            one.at = one.at + delay;
        }
        self.counted.push_back(Counted {
            at: now + delay,
            starting: Duration::ZERO,
        });
        self.restart_at = Some(now + delay).filter(|until| *until > now);
        Some(delay)
    }

    pub(super) const fn restart_at(&self) -> Option<Instant> {
        self.restart_at
    }

    /// Clears the restart delay if it has elapsed.
    pub(super) fn expire_delay(&mut self, now: Instant) {
        self.restart_at = self.restart_at.filter(|until| *until > now);
    }
}
