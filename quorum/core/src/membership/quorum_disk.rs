//! Decides which quorum disk is authoritative when two nodes each own one.
//!
//! A cluster that was recovered on another disk may meet a node that was off at the time. That node
//! knows only the old disk, whose log is intact, and can become its owner. Both owners complete
//! clean rounds, and could outbid each other's epochs forever. The conflict is therefore resolved
//! by the change that named the disk, not by epochs:
//!
//! ```text
//!   a, b: "wwid-2, since 8.1"  ──heartbeat──►  c: "wwid-1, since the cluster was created"
//!                                              c releases its disk and fetches a's or b's replica
//! ```
//!
//! Invariants:
//! * an owner whose database lacks the latest quorum disk change stops leading as soon as it learns
//!   of that change;
//! * a node that knows the later change ignores such an owner's claims, grants and requests;
//! * a node that has learnt of a later change does not contend while a node with that change is
//!   reachable. Once it has had to release its disk, it does not contend until it has the change
//!   itself.

use super::datagram::{AnnouncedState, Datagram};
use super::{Guard, Membership, Output};
use crate::Instant;
use crate::ids::{DiskSince, NodeNumber};

/// What this node knows about quorum disk changes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct QuorumDisk {
    /// The last change in the local replica.
    own: DiskSince,
    /// The latest quorum disk change that this node has learnt of since its service started.
    latest: DiskSince,
    /// Whether this node released its disk because of `latest`.
    released: bool,
}

impl Membership {
    /// Records which change selected the current quorum disk, according to the local replica.
    pub fn quorum_disk(&mut self, since: DiskSince) {
        let disk = &mut self.quorum_disk;
        disk.own = since;
        disk.latest = disk.latest.max(since);
        disk.released &= since < disk.latest;
    }

    /// Returns the last quorum disk change that `node` has, or `None` if it runs an older version
    /// or has sent no heartbeat.
    pub(crate) fn disk_known_by(&self, node: NodeNumber) -> Option<DiskSince> {
        self.peers.get(&node)?.disk_since
    }

    /// Returns the quorum disk change to announce in each message. An owner that has not started
    /// its epoch sends `None`, because it has not read the log yet.
    pub(super) fn announced_disk_since(&self) -> Option<DiskSince> {
        let reads_log = self.ownership().is_some_and(|term| term.epoch.is_none());
        (!reads_log).then_some(self.quorum_disk.own)
    }

    /// Records the last quorum disk change that the sender knows of, and returns whether that
    /// change is outdated. Older versions do not send this field.
    pub(super) fn sender_has_outdated_disk(&mut self, datagram: &Datagram) -> bool {
        let Some(theirs) = datagram.disk_since else {
            return false;
        };
        let disk = &mut self.quorum_disk;
        disk.latest = disk.latest.max(theirs);
        theirs < disk.latest && self.is_enabled(Guard::OldDisksHaveNoOwner)
    }

    /// Returns whether the local replica lacks the latest disk change, in which case this node
    /// starts no groups.
    pub(crate) fn lacks_the_latest_disk(&self) -> bool {
        let disk = &self.quorum_disk;
        disk.own < disk.latest && self.is_enabled(Guard::LatestDiskCounts)
    }

    /// Returns whether this node knows of a recovery that a log with this disk change lacks.
    pub(crate) const fn knows_recovery_after(&self, since: DiskSince) -> bool {
        since.recovered_ms < self.quorum_disk.latest.recovered_ms
    }

    /// Returns whether this node may contend for the disk named in its replica.
    pub(super) fn may_use_known_disk(&self) -> bool {
        let latest = self.quorum_disk.latest;
        let knows = |since: Option<DiskSince>| since == Some(latest);
        let peer_has_latest = || {
            self.peers
                .values()
                .any(|peer| peer.is_heard && knows(peer.disk_since))
        };
        !self.lacks_the_latest_disk() || !self.quorum_disk.released && !peer_has_latest()
    }

    /// Makes an owner release a disk that has been superseded.
    pub(super) fn release_outdated_disk(&mut self, now: Instant) {
        let orders = self.ownership().is_some_and(|term| term.epoch.is_some());
        if orders && self.lacks_the_latest_disk() {
            self.quorum_disk.released = true;
            self.term = None;
            self.wait_for_owner(self.times.discovery);
            self.push(Output::GiveBack);
            self.send_heartbeats(now, None);
        }
    }
}

impl AnnouncedState {
    /// Converts the state announced by a node whose quorum disk has been superseded. Such a node
    /// counts as neither an owner nor a member.
    pub(super) const fn for_outdated_disk(self) -> Self {
        match self {
            Self::Owns(_) | Self::Follows(_) | Self::Overdue(_) | Self::CannotWrite => Self::Seeks,
            Self::Seeks | Self::Waits | Self::Parked | Self::GaveWay | Self::Leaves => self,
        }
    }
}
