//! Decides when a failed resource is restarted on the same node.
//!
//! The first restart is immediate, which works for most programs that have exited. Later restarts
//! are delayed, because the resource may need something outside its group, such as a database that
//! is starting, and would otherwise use up its restarts at once. The delays are shorter for a
//! resource that has never run on this node: another node may be able to run it, and the operator
//! who has just created it is waiting for the error.

use super::unit::Restart;
use crate::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// Restart delays for a resource that has run here before, indexed by the number of recent
/// failures.
const PAUSES: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_secs(5),
    Duration::from_secs(15),
    Duration::from_secs(30),
];

/// Restart delays for a resource that has never run here.
const FIRST_PAUSES: [Duration; 4] = [
    Duration::ZERO,
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
];

/// How long a resource must be online to count as having run. A misconfigured program exits sooner.
const HAS_RUN_AFTER: Duration = Duration::from_secs(1);

/// How long a failure counts as recent, and how long a resource must be online to count as stable.
const SOON: Duration = Duration::from_mins(1);

/// The failures of one resource on this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Restarts {
    /// The times of the restarts within the policy's period.
    at: VecDeque<Instant>,
    /// The earliest time of the next restart.
    pauses_until: Option<Instant>,
    online_since: Option<Instant>,
    has_run: bool,
}

impl Restarts {
    /// Creates the history for a resource that was running before this service started.
    pub(super) fn of_one_that_runs() -> Self {
        Self {
            has_run: true,
            ..Self::default()
        }
    }

    /// Forgets all failures.
    pub(super) fn forgive(&mut self) {
        *self = Self {
            online_since: self.online_since,
            ..Self::default()
        };
    }

    pub(super) const fn online(&mut self, now: Instant) {
        self.online_since = Some(now);
    }

    /// Returns whether the resource has been online long enough to show that it can run here.
    pub(super) fn has_proved_itself(&self, now: Instant) -> bool {
        let online_since = self.online_since;
        online_since.is_some_and(|since| now.saturating_since(since) >= SOON)
    }

    /// Records a failure. Returns the delay before the restart, or `None` if no restarts are left.
    pub(super) fn fail(&mut self, now: Instant, policy: Restart) -> Option<Duration> {
        let online_since = self.online_since.take();
        self.has_run |=
            online_since.is_some_and(|since| now.saturating_since(since) >= HAS_RUN_AFTER);
        let is_old = |at: &Instant| now.saturating_since(*at) >= policy.within;
        while self.at.front().is_some_and(is_old) {
            self.at.pop_front();
        }
        if self.at.len() >= policy.times as usize {
            return None;
        }
        let lately = self.at.iter();
        let lately = lately.filter(|at| now.saturating_since(**at) < SOON);
        let pauses = if self.has_run { PAUSES } else { FIRST_PAUSES };
        let pause = pauses[lately.count().min(pauses.len() - 1)];
        // The delay does not count as time without failure. Otherwise a long delay would outlast
        // the period, and the group would never move.
        for at in &mut self.at {
            *at = *at + pause;
        }
        self.at.push_back(now + pause);
        self.pauses_until = Some(now + pause).filter(|until| *until > now);
        Some(pause)
    }

    pub(super) const fn pauses_until(&self) -> Option<Instant> {
        self.pauses_until
    }

    /// Clears the restart delay if it has elapsed.
    pub(super) fn look(&mut self, now: Instant) {
        self.pauses_until = self.pauses_until.filter(|until| *until > now);
    }
}
