//! Commands to a node's monitors, and the events that they report.

use crate::Instant;
use crate::ids::Position;
use crate::kinds::{Role, TypeFacts};
use crate::unit::Unit;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;
use std::time::Duration;

/// The definition of a resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Spec {
    /// The resource type, such as `command`.
    pub kind: String,
    /// The type-specific parameters.
    pub parameters: BTreeMap<String, String>,
    /// The resource's dependencies within its group. They must be online before it starts, and they
    /// stop after it does.
    pub needs: Vec<String>,
    /// The restart policy.
    pub restart: Restart,
    /// How long a start may show no progress before it counts as failed.
    pub start_within: Duration,
    /// How long a stop may take before the resource is stopped by force.
    pub stop_within: Duration,
    /// The health check intervals.
    pub checks: Checks,
    /// Whether the resource has a monitor process of its own.
    pub own_monitor: bool,
    /// The position at which the resource's failures were last cleared. Earlier failures do not
    /// count.
    pub cleared: Option<Position>,
    /// For a persistent timer: the time after which runs are still due, in seconds since 1970.
    pub last_run_s: Option<u32>,
}

impl Spec {
    /// Returns whether the resource is a service, as opposed to an address, disk or volume that
    /// services need.
    #[must_use]
    pub fn is_service(&self) -> bool {
        TypeFacts::of(&self.kind).role == Role::Service
    }

    /// Returns whether the resource is a file system, which flushes cached data to disk when it
    /// stops.
    #[must_use]
    pub(crate) fn is_file_system(&self) -> bool {
        TypeFacts::of(&self.kind).role == Role::FileSystem
    }

    /// Returns whether the resource has no disk fencing, or works outside its group. While any part
    /// of it remains on this node, starting it on another node could corrupt its data.
    #[must_use]
    pub fn is_unguarded(&self) -> bool {
        let facts = TypeFacts::of(&self.kind);
        facts.is_unfenced(&self.parameters)
            || facts.works_outside_group()
            || facts.is_guest() && self.parameters.contains_key(crate::guest::HOST_FENCED)
    }
}

/// The health check intervals of a running resource.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Checks {
    /// The interval between quick checks.
    pub quick: Duration,
    /// The interval between thorough checks.
    pub thorough: Duration,
}

/// The defaults of the Windows 2000 Cluster Service.
impl Default for Checks {
    fn default() -> Self {
        Self {
            quick: Duration::from_secs(5),
            thorough: Duration::from_mins(1),
        }
    }
}

/// The restart policy of a resource.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Restart {
    /// The maximum number of local restarts per period.
    pub times: u32,
    /// The period over which restarts are counted.
    pub within: Duration,
    /// Whether a failure beyond the limit fails the whole group, which then moves.
    pub moves_group: bool,
}

/// The defaults of the Windows 2000 Cluster Service: three restarts in fifteen minutes, then the
/// group moves.
impl Default for Restart {
    fn default() -> Self {
        Self {
            times: 3,
            within: Duration::from_mins(15),
            moves_group: true,
        }
    }
}

/// A command for the resource monitors. Commands are carried out in sequence.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Order {
    /// Allow all resources to run until this deadline, at which each monitor freezes its resources
    /// automatically.
    Prolong(Instant),
    /// Start the resource. Its group may run until the deadline of the last [`Self::Prolong`].
    Start(Unit, Box<Spec>),
    /// Stop the resource cleanly. After the timeout, freeze it, remove its addresses, report
    /// [`ResourceUpdate::Silent`], and terminate it.
    Stop(Unit, Duration),
    /// Resume the frozen group.
    Thaw(String, Position),
    /// Freeze the whole group and terminate it immediately, so that none of its code runs again.
    End(String, Position),
}

/// An event from a monitor.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ResourceUpdate {
    /// The resource is running.
    Online(Unit),
    /// The resource has stopped as requested and left nothing behind. Every [`Order::Stop`] gets
    /// this reply once, whatever happened to the resource before the command arrived.
    Offline(Unit),
    /// A failed resource has been cleaned up completely.
    Cleared(Unit),
    /// A human-readable status message from the resource.
    Says(Unit, String),
    /// The resource could not start, stopped unexpectedly, or does not respond to its checks.
    /// Nothing remains of it.
    Failed(Unit, String),
    /// Like `Failed`, but cleanup is still in progress. [`Self::Cleared`] or [`Self::Silent`]
    /// follows.
    Failing(Unit, String),
    /// Like [`Self::Failing`], but the resource reports that it cannot run on this node at all.
    Unfit(Unit, String),
    /// The resource was stopped by force. None of its code runs again and its addresses are
    /// removed, but it has leftovers.
    Silent(Unit, String),
    /// The node's lease has expired. The monitor has frozen the group and removed its addresses.
    Frozen(String, Position),
    /// The group has resumed.
    Thawed(String, Position),
    /// The group is being terminated as requested. None of its code runs again, but it still has
    /// leftovers. [`Self::Ended`] follows.
    Ending(String, Position),
    /// Nothing of the group is left.
    Ended(String, Position),
}

impl ResourceUpdate {
    /// Returns the name of the affected group.
    #[must_use]
    pub fn group(&self) -> &str {
        match self {
            Self::Online(unit)
            | Self::Offline(unit)
            | Self::Cleared(unit)
            | Self::Says(unit, _)
            | Self::Failed(unit, _)
            | Self::Failing(unit, _)
            | Self::Unfit(unit, _)
            | Self::Silent(unit, _) => &unit.group,
            Self::Frozen(group, _)
            | Self::Thawed(group, _)
            | Self::Ending(group, _)
            | Self::Ended(group, _) => group,
        }
    }
}

/// A resource that a monitor was already running when the service started.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Found {
    /// The resource's identity.
    pub unit: Unit,
    /// The resource's definition.
    pub spec: Spec,
    /// The resource's state.
    pub state: State,
    /// Whether the resource's group is frozen.
    pub frozen: bool,
}

/// The state of a resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum State {
    /// The resource is waiting for its dependencies.
    #[n(0)]
    Waiting,
    /// The resource was instructed to start.
    #[n(1)]
    Starting,
    /// The resource is running.
    #[n(2)]
    Online,
    /// The resource was instructed to stop.
    #[n(3)]
    Stopping,
    /// The resource has stopped.
    #[n(4)]
    Offline,
    /// The resource has failed and will not be restarted on this node.
    #[n(5)]
    Failed(#[n(0)] String),
    /// The resource was stopped by force. The text describes what it has left behind.
    #[n(6)]
    Leftover(#[n(0)] String),
}
