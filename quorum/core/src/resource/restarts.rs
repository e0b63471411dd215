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

use super::unit::Restart;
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

/// The failures of one resource on this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Restarts {
    /// The times of the restarts within the policy's period.
    at: VecDeque<Instant>,
    /// The earliest time of the next restart.
    restart_at: Option<Instant>,
    online_since: Option<Instant>,
    /// When the resource last failed after it had come online.
    online_until: Instant,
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

    pub(super) const fn record_online(&mut self, now: Instant) {
        self.online_since = Some(now);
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
        self.streak = self.streak(now).saturating_add(1);
        self.has_failed_check = self.follows_failed_check(now) || is_of_check;
        let online_since = self.online_since.take();
        if online_since.is_some() {
            self.online_until = now;
        }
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
        let counted = self.at.len();
        self.at
            .retain(|at| now.saturating_since(*at) >= STABLE_AFTER);
        (self.excused, self.has_failed_check) = (counted - self.at.len(), false);
    }

    /// Ends the delay after an excused failure.
    pub(super) fn end_excuse(&mut self) {
        if std::mem::take(&mut self.excused) > 0 {
            self.restart_at = None;
        }
    }

    /// Schedules a restart that counts. Returns its delay, or `None` if no restarts are left.
    pub(super) fn count(&mut self, now: Instant, policy: Restart) -> Option<Duration> {
        // Restarts do not age during starts that fail. A few long ones would outlast the period.
        let is_old = |at: &Instant| self.online_until.saturating_since(*at) >= policy.within;
        while self.at.front().is_some_and(is_old) {
            self.at.pop_front();
        }
        if self.at.len() >= policy.times as usize {
            return None;
        }
        let recent = self.at.iter();
        let recent = recent.filter(|at| now.saturating_since(**at) < STABLE_AFTER);
        let delays = if self.has_run { DELAYS } else { INITIAL_DELAYS };
        let delay = delays[recent.count().min(delays.len() - 1)];
        // The restart delay does not count as failure-free time. Otherwise a long delay would
        // outlast the period over which restarts are counted, and the group would never move.
        for at in &mut self.at {
            *at = *at + delay;
        }
        self.at.push_back(now + delay);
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
