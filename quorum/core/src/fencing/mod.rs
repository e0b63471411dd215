//! Fencing methods: what proves that a lost node can no longer write a group's data.
//!
//! An expired lease freezes a group's processes, but not its dirty pages or a hung kernel. That is
//! enough for reserved disks and replicated data. A group with [`UnfencedStorage`] waits for more.
//!
//! Invariants:
//! * The transaction that assigns a group also records its [`FencingWait`], which does not change
//!   until the next assignment. Every later owner therefore waits for the same thing.
//! * A group stays assigned to a lost node until the wait is over, whatever else happens to it.
//! * A wait is added to the lease. Nothing that ends a wait shortens the lease.

pub mod capabilities;
mod inherited;

pub use crate::fencing_method::FencingMethod;
pub use crate::views::fencing_wait::FencingWait;
pub use crate::views::unfenced_storage::UnfencedStorage;
pub use inherited::{all_storage, host_mounts, is_implied, lease_only_nodes, unaccepted_lease};

use crate::kinds::TypeFacts;
use crate::views::{Group, Node, Resource, Views};
use std::time::Duration;

/// The time that a node gets to finish its writes after it has frozen a group.
pub const FLUSH_TIME: Duration = Duration::from_secs(1);

impl Group {
    /// Returns the wait that a new assignment to `node` would get, or `None` if the lease suffices.
    ///
    /// # Errors
    /// Returns the group's configured method if the node cannot provide it.
    pub fn fencing_wait_on(
        &self,
        views: &Views,
        node: &Node,
    ) -> Result<Option<FencingWait>, FencingMethod> {
        let watchdog = || capabilities::watchdog_wait(node).map(FencingWait::Watchdog);
        let power = || capabilities::can_power_off(views, node).then_some(FencingWait::Power);
        let lease = Some(FencingWait::Lease(FLUSH_TIME));
        match self.fencing_method {
            Some(method @ FencingMethod::Watchdog) => watchdog().map(Some).ok_or(method),
            Some(method @ FencingMethod::Power) => power().map(Some).ok_or(method),
            _ if all_storage(views, self).is_empty() => Ok(None),
            Some(FencingMethod::Lease) => Ok(lease),
            None => Ok(watchdog().or_else(power).or(lease)),
        }
    }

    /// Returns the value of the setting `proof`.
    #[must_use]
    pub const fn proof_setting(&self) -> &'static str {
        match self.fencing_method {
            Some(method) => method.name(),
            None if self.may_fall_back_to_lease => FencingMethod::AUTO_OR_LEASE,
            None => "auto",
        }
    }

    /// Returns whether both the setting `proof` and the current assignment cover the work that
    /// `resource` does outside the group.
    #[must_use]
    pub fn fences_external_work(&self, resource: &Resource) -> bool {
        let facts = TypeFacts::of(&resource.kind);
        facts.is_allowed_by(self.fencing_method)
            && facts.is_allowed_by(self.fencing_wait.map(FencingWait::method))
    }

    /// Returns the fencing method of the current assignment.
    #[must_use]
    pub fn assigned_fencing_method(&self) -> FencingMethod {
        self.fencing_wait
            .map_or(FencingMethod::Lease, FencingWait::method)
    }
}
