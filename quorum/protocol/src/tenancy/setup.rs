//! The one value from which a [`Tenancy`] is built.

use super::{LogPlace, Plan, Tenancy};
use crate::Instant;
use std::time::Duration;

/// Every option of a tenancy. Unlike [`Plan`], whose fields it shares, it has no defaults, so a new
/// option does not compile until each driver and the simulator supply it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Setup {
    /// See [`Plan::command`].
    pub command: bool,
    /// See [`Plan::mounts`].
    pub mounts: bool,
    /// See [`Plan::log`].
    pub log: Option<LogPlace>,
    /// See [`Plan::reads_marks`].
    pub reads_marks: bool,
    /// See [`Plan::grace`].
    pub grace: Duration,
    /// See [`Plan::stop_time`].
    pub stop_time: Duration,
    /// See [`Plan::wait_until`].
    pub wait_until: Option<Instant>,
    /// How long the command may stay frozen when the proof expires, or `None` to terminate it.
    pub freeze_for: Option<Duration>,
}

impl Setup {
    /// Builds the machine of a node that has not taken the disk yet.
    #[must_use]
    pub fn build(self) -> Tenancy {
        let plan = Plan {
            command: self.command,
            mounts: self.mounts,
            log: self.log,
            reads_marks: self.reads_marks,
            grace: self.grace,
            stop_time: self.stop_time,
            wait_until: self.wait_until,
        };
        Tenancy::with_freeze_limit(plan, self.freeze_for)
    }
}
