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
pub mod internal;
mod storage;

pub use storage::UnfencedStorage;

use crate::kinds::TypeFacts;
use crate::level::Level;
use crate::views::{Group, Node, Resource, Views};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The time that a node gets to finish its writes after it has frozen a group.
pub const FLUSH_TIME: Duration = Duration::from_secs(1);

/// A way to prove that a group's instance on a lost node is gone.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FencingMethod {
    /// The node's lease has expired, so the node has frozen the group.
    Lease,
    /// The node has stopped the group's writes, or else its watchdog has reset it.
    Watchdog,
    /// The node's power devices report that it is off.
    Power,
}

impl FencingMethod {
    /// The values of the group setting `proof`.
    pub const SETTING_VALUES: &[&str] = &["auto", "lease", "watchdog", "power"];

    /// Returns the method's name in the setting `proof`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lease => "lease",
            Self::Watchdog => "watchdog",
            Self::Power => "power",
        }
    }

    /// Looks up a method by name. `auto` names none.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Lease, Self::Watchdog, Self::Power].into_iter();
        all.find(|method| method.name() == name)
    }

    /// Returns whether the method also stops the writes of a host that hangs.
    #[must_use]
    pub const fn stops_hung_host(self) -> bool {
        !matches!(self, Self::Lease)
    }
}

impl fmt::Display for FencingMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What a failover waits for after the lost node's lease and its time to freeze have run out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FencingWait {
    /// The time for the node's last writes.
    Lease(Duration),
    /// The time within which the watchdog resets a node that could still write.
    Watchdog(Duration),
    /// The proof that the node is off, however long it takes.
    Power,
}

impl FencingWait {
    /// Returns the method that the wait belongs to.
    #[must_use]
    pub const fn method(self) -> FencingMethod {
        match self {
            Self::Lease(_) => FencingMethod::Lease,
            Self::Watchdog(_) => FencingMethod::Watchdog,
            Self::Power => FencingMethod::Power,
        }
    }

    /// Returns the length of the wait, or `None` if time alone does not end it.
    #[must_use]
    pub const fn duration(self) -> Option<Duration> {
        match self {
            Self::Lease(duration) | Self::Watchdog(duration) => Some(duration),
            Self::Power => None,
        }
    }
}

/// Formats the wait as it is stored: the method, and any duration in milliseconds.
impl fmt::Display for FencingWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.method().fmt(f)?;
        self.duration().map_or(Ok(()), |duration| {
            write!(f, " {}", duration.as_nanos().div_ceil(1_000_000))
        })
    }
}

impl FromStr for FencingWait {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (method, millis) = text.split_once(' ').unwrap_or((text, ""));
        let duration = millis.parse::<u32>().map_err(drop);
        let duration = duration.map(|millis| Duration::from_millis(millis.into()));
        match FencingMethod::named(method).ok_or(())? {
            FencingMethod::Lease => duration.map(Self::Lease),
            FencingMethod::Watchdog => duration.map(Self::Watchdog),
            FencingMethod::Power => Ok(Self::Power),
        }
    }
}

impl Group {
    /// Returns the wait that a new assignment to `node` would get, or `None` if the lease suffices.
    ///
    /// # Errors
    /// Returns the group's configured method if the node cannot provide it.
    #[doc(hidden)]
    pub fn fencing_wait_on(
        &self,
        views: &Views,
        node: &Node,
    ) -> Result<Option<FencingWait>, FencingMethod> {
        let watchdog = || capabilities::watchdog_wait(node).map(FencingWait::Watchdog);
        let power = || capabilities::can_power_off(views, node).then_some(FencingWait::Power);
        let lease = Some(FencingWait::Lease(FLUSH_TIME));
        match self.fencing_method {
            // An older owner would ignore the wait.
            _ if !views.cluster.has_level(Level::THREE) => Ok(None),
            Some(method @ FencingMethod::Watchdog) => watchdog().map(Some).ok_or(method),
            Some(method @ FencingMethod::Power) => power().map(Some).ok_or(method),
            _ if !self.needs_fencing(views) => Ok(None),
            Some(FencingMethod::Lease) => Ok(lease),
            None => Ok(watchdog().or_else(power).or(lease)),
        }
    }

    fn needs_fencing(&self, views: &Views) -> bool {
        // An older node would install no gate for inherited storage.
        if views.cluster.has_level(Level::FOUR) {
            !internal::all_storage(views, self).is_empty()
        } else {
            !self.unfenced_storage().is_empty()
        }
    }

    /// Returns whether both the setting `proof` and the current assignment cover the work that
    /// `resource` does outside the group.
    #[doc(hidden)]
    #[must_use]
    pub fn fences_external_work(&self, resource: &Resource) -> bool {
        let facts = TypeFacts::of(&resource.kind);
        facts.is_allowed_by(self.fencing_method)
            && facts.is_allowed_by(self.fencing_wait.map(FencingWait::method))
    }

    /// Returns the fencing method of the current assignment.
    #[doc(hidden)]
    #[must_use]
    pub fn assigned_fencing_method(&self) -> FencingMethod {
        self.fencing_wait
            .map_or(FencingMethod::Lease, FencingWait::method)
    }
}
