//! The changes for which a part can wait.

use std::ops::{BitOr, BitOrAssign};

/// A set of changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Topics(u16);

impl Topics {
    pub(crate) const NONE: Self = Self(0);
    pub(super) const ALL: Self = Self(u16::MAX);
    /// Any input to the node, including its own timers. This is for work in progress that depends on
    /// the node's whole state, such as the goal of a request.
    pub(crate) const INPUT: Self = Self(1);
    /// The replica has a new position.
    pub(crate) const POSITION: Self = Self(1 << 1);
    /// The replica has changed in more than the keys of applications.
    pub(crate) const DATABASE: Self = Self(1 << 2);
    /// This node's role, or the validity of its lease.
    pub(crate) const STANDING: Self = Self(1 << 3);
    /// The end of this node's lease.
    pub(crate) const RENEWAL: Self = Self(1 << 4);
    /// A peer's reachability, membership, incarnation, level or connection.
    pub(crate) const PEERS: Self = Self(1 << 5);
    /// A node's report of its groups and findings.
    pub(crate) const REPORTS: Self = Self(1 << 6);
    /// The faults that a node has found on its host.
    pub(crate) const FAULTS: Self = Self(1 << 7);
    /// The changes that the parts have prepared or proposed.
    pub(crate) const CHANGES: Self = Self(1 << 8);
    /// The quorum disks that this node uses or holds.
    pub(crate) const DISKS: Self = Self(1 << 9);
    /// The hosts of quorum disks, and whether they respond.
    pub(crate) const HOSTS: Self = Self(1 << 10);
    /// The values of secrets on this node.
    pub(crate) const SECRETS: Self = Self(1 << 11);
    /// The groups that this node should not get because of its secrets, copies or profile.
    pub(crate) const FITNESS: Self = Self(1 << 12);
    /// The gaps that a part has found.
    pub(crate) const GAPS: Self = Self(1 << 13);
    /// This host's interfaces, and the addresses at which the peers respond.
    pub(crate) const LINKS: Self = Self(1 << 14);

    /// Who is in the cluster, according to the database and the heartbeats.
    pub(crate) const CLUSTER: Self = Self(Self::DATABASE.0 | Self::STANDING.0 | Self::PEERS.0);

    pub(super) const fn common_with(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// Returns this set if `condition` holds, and otherwise the empty set.
    pub(crate) const fn only_if(self, condition: bool) -> Self {
        if condition { self } else { Self::NONE }
    }
}

impl BitOr for Topics {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitOrAssign for Topics {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}
