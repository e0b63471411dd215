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

mod tally;

pub(crate) use crate::views::health_check::CHECK_OPTIONS;
pub use crate::views::health_check::{HealthCheck, HttpTarget, Statuses, Target, is_check_setting};
pub use tally::{Attempt, Tally};

use crate::Instant;
use crate::unit::Unit;
use std::time::Duration;

/// The prefix of an online resource's status message while its check fails.
pub const FAILING_PREFIX: &str = "its health check is failing: ";

/// The prefix of a started resource's status message before its check has passed.
pub(crate) const WAITING_PREFIX: &str = "waiting for its health check: ";

/// Whether a running resource has passed its check. The driver stores this across service restarts.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Readiness {
    /// The resource is starting, and goes online at the first pass.
    Awaited,
    /// The resource is online, and has yet to pass a check that was added or changed since.
    Unproven,
    /// The resource has passed the check with this [digest](HealthCheck::digest).
    Passed(u32),
}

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

/// A change in the result of a check. No reason contains a response body or a program's output.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Verdict {
    /// The check passes.
    Passing,
    /// The check is failing for this reason, but not yet for long enough to fail the resource.
    Failing(String),
    /// The check has exceeded its limits. This is the last verdict of a watch.
    Exhausted {
        /// The reason.
        why: String,
        /// When the first of the failed attempts began.
        since: Instant,
    },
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
