//! Keeps programs that were written against earlier releases working.

use crate::documents::{Group, Resource, Status};
use crate::requests::{AccessRequirement, DataCopy, May};

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (requests) => {
        #[doc(hidden)]
        pub use AccessRequirement as Need;
    };
}
pub(crate) use aliases;

#[doc(hidden)]
impl AccessRequirement {
    pub const fn may(self) -> May {
        self.lowest_permission()
    }
}

// The released documents, and the reports of nodes, have these facts only as text.

impl Status {
    /// Returns whether the responding node is still catching up. If so, this document may lack some
    /// groups and nodes.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.problems.iter().any(|problem| problem == Self::BEHIND)
    }
}

impl Group {
    /// Returns whether a failover of this group would displace others.
    #[must_use]
    pub fn failover_displaces(&self) -> bool {
        self.why.contains(Self::DISPLACES)
    }
}

impl Resource {
    /// Returns why the resource's health check is failing, while the resource is still online.
    #[must_use]
    pub fn check_failure(&self) -> Option<&str> {
        let why = self.why.as_deref().filter(|_| self.state == "online")?;
        why.strip_prefix(quorum_core::health_check::FAILING_PREFIX)
    }

    /// Returns why the job of an online timer has failed or will not run.
    #[must_use]
    pub fn job_failure(&self) -> Option<&str> {
        use quorum_core::kinds::{NO_RUN_PREFIX, RUN_FAILED_PREFIX, TypeFacts};
        let is_online_timer = self.state == "online" && TypeFacts::of(&self.kind).is_timer();
        let why = self.why.as_deref().filter(|_| is_online_timer)?;
        (why.starts_with(RUN_FAILED_PREFIX) || why.starts_with(NO_RUN_PREFIX)).then_some(why)
    }
}

pub(crate) fn is_current(copy: &DataCopy) -> bool {
    copy.state == "current"
}
