//! What the owner knows when it decides about fencing one node.

use crate::Instant;
use crate::ids::{Incarnation, NodeNumber, Position};
use crate::views::Node;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// The inputs of one decision.
pub(crate) struct Facts<'a> {
    pub(crate) now: Instant,
    pub(crate) wall_ms: u64,
    /// The position of the next log entry.
    pub(crate) next: Position,
    /// How long after a loss of power a node is certain to count as unreachable.
    pub(crate) silence_within: Duration,
    /// How long after it has stopped running a node is certain to count as unreachable.
    pub(crate) noticed_within: Duration,
    pub(crate) attendance: &'a Attendance,
    /// The node in question. Its fencing state is durable.
    pub(crate) node: &'a Node,
    pub(crate) is_owner: bool,
    /// Whether the node's heartbeats arrive. True for the owner itself.
    pub(crate) is_reachable: bool,
    /// Whether the node does not acknowledge the owner's heartbeats.
    pub(crate) is_deaf: bool,
    /// The incarnation in the node's latest heartbeat.
    pub(crate) incarnation: Option<Incarnation>,
    pub(crate) is_member: bool,
    pub(crate) has_groups: bool,
    pub(crate) lease_is_over: bool,
    /// Whether a group could start elsewhere as soon as the node is off.
    pub(crate) is_awaited: bool,
    pub(crate) restriction: Option<Restriction>,
}

/// Which nodes are running, as far as the owner knows.
#[derive(Default)]
pub(crate) struct Attendance {
    /// The members whose heartbeats arrive, and the owner.
    pub(crate) present: BTreeSet<NodeNumber>,
    /// The unreachable nodes, except those that have left or that their own devices switch off.
    pub(crate) missing: BTreeSet<NodeNumber>,
}

impl Facts<'_> {
    /// Returns whether the node can neither resume its groups nor report that they have stopped.
    pub(super) const fn is_lost(&self) -> bool {
        !self.is_reachable || self.is_deaf || self.node.evicted
    }

    /// Returns the other nodes that are running now.
    pub(super) fn bystanders(&self) -> BTreeSet<NodeNumber> {
        let present = self.attendance.present.iter().copied();
        present.filter(|one| *one != self.node.number).collect()
    }

    /// Returns the nodes that have vanished since `off` went through the method with this index.
    pub(super) fn victims_of(&self, method: usize) -> BTreeSet<NodeNumber> {
        let sent = self.node.power.sent_through(method);
        sent.map_or_else(BTreeSet::new, |sent| {
            &sent.bystanders & &self.attendance.missing
        })
    }
}

/// Why the owner may ask for a node's power status, but not switch it off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Restriction {
    /// An `off` may be on its way to the owner, and both machines would end up off.
    OwnerIsFenced,
    HostsQuorum,
    /// If the devices of two nodes are swapped, this one's would switch the other off as well.
    MayBeVictim,
    Minority,
    /// Without this delay, two nodes that cannot reach each other could take turns at fencing.
    RecentBoot,
}

impl fmt::Display for Restriction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OwnerIsFenced => "a fencing request is open against the owner itself",
            Self::HostsQuorum => "the cluster would have no quorum without the disk that it hosts",
            Self::MayBeVictim => "the \"off\" for another node may have hit it",
            Self::Minority => "fewer than half of all nodes are online",
            Self::RecentBoot => "the owner's machine has been up for less than five minutes",
        })
    }
}
