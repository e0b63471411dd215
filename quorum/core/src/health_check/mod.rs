//! Health checks: an operator's test of whether a running resource works.
//!
//! ```text
//!   Runner ──Watch──► driver: one Tally for each check ──attempts──► URL, port or program
//!      ▲                           │
//!      └──── Verdict, on a change ─┘
//! ```
//!
//! The [runner](crate::resource::Runner) decides which checks run and what a verdict means for the
//! resource. A [`Tally`] schedules and counts the attempts of one check. The two are separate so
//! that a check that keeps passing never wakes the node's thread.

pub(crate) use crate::views::health_check::CHECK_OPTIONS;
pub use crate::views::health_check::{HealthCheck, HttpTarget, Statuses, Target, is_check_setting};
pub use quorum_protocol::health_check::{Attempt, Readiness, Tally, Verdict};

use crate::Instant;
use crate::unit::Unit;
use quorum_protocol::health_check::Limits;
use std::time::Duration;

/// The prefix of an online resource's status message while its check fails.
pub(crate) const FAILING_PREFIX: &str = "its health check is failing: ";

/// The prefix of a started resource's status message before its check has passed.
pub(crate) const WAITING_PREFIX: &str = "waiting for its health check: ";

/// A check that the driver must run until further notice.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Watch {
    /// The number that identifies this watch's verdicts.
    pub serial: u64,
    /// The check's settings.
    pub check: HealthCheck,
    /// The resource's readiness when the watch begins.
    pub readiness: Readiness,
}

impl Watch {
    /// Begins to schedule and count the attempts.
    #[must_use]
    pub fn tally(&self, now: Instant) -> Tally {
        let limits = Limits {
            interval: self.check.interval,
            timeout: self.check.timeout,
            failures: self.check.failures,
            start_within: self.check.start_within,
        };
        Tally::new(now, limits, self.readiness, self.serial)
    }
}

/// An action or an event for the driver of the checks.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum CheckOutput {
    /// Run this check in place of the resource's previous one.
    Watch(Unit, Watch),
    /// Stop running the resource's check.
    Unwatch(Unit),
    /// Store or remove the resource's readiness before sending any further command to a monitor.
    Store(Unit, Option<Readiness>),
    /// The resource has gone online after waiting for its check.
    Online(Unit),
    /// The resource has failed because of its check.
    Failed {
        /// The resource.
        unit: Unit,
        /// The reason.
        why: String,
        /// When the first of the failed attempts began.
        since: Instant,
        /// The check's interval, or `None` if the resource never came online.
        interval: Option<Duration>,
    },
}
