//! Which quorum disk counts when two nodes own one each.
//!
//! A cluster that was recovered on another disk may meet a node that was off meanwhile. That node knows only the disk from before,
//! whose log is whole, and can become an owner there. Both owners have clean rounds, and each could begin an epoch above that of the
//! other for ever. So between them no epoch decides, but the change that named the disk:
//!
//! ```text
//!   a, b: "the quorum disk is wwid-2, since 8.1"  ──heartbeat──►  c: "…is wwid-1, since the cluster was created"
//!                                                                 c gives its disk back, and takes the copy of a or b
//! ```
//!
//! Invariants:
//! * an owner whose database lacks the latest change of the quorum disk orders nothing more from the first word of it on;
//! * what such an owner says of itself, grants or asks means nothing to a node that knows the later change;
//! * a node that has heard of a later change leaves its disk alone for as long as it hears somebody who has that change. Once it has
//!   had to give its disk back, it leaves that alone until it has the change itself.

use super::datagram::{Datagram, Says};
use super::{Guard, Membership, Output};
use crate::Instant;
use crate::ids::{DiskSince, NodeNumber};

/// What this node knows of the changes of the quorum disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct QuorumDisk {
    /// By its own copy of the database.
    own: DiskSince,
    /// The latest that it has heard of, in this life.
    latest: DiskSince,
    /// It has given its disk back for that.
    given_back: bool,
}

impl Membership {
    /// By this node's copy of the database the quorum disk was named by this change.
    pub fn quorum_disk(&mut self, since: DiskSince) {
        let disk = &mut self.quorum_disk;
        disk.own = since;
        disk.latest = disk.latest.max(since);
        disk.given_back &= since < disk.latest;
    }

    /// By which change that node knows the quorum disk; none of released programs, and of whoever was not heard.
    pub(crate) fn disk_known_by(&self, node: NodeNumber) -> Option<DiskSince> {
        self.peers.get(&node)?.disk_since
    }

    /// What goes with each message. Before its epoch has begun an owner does not know yet what the log says.
    pub(super) fn knows_disk_since(&self) -> Option<DiskSince> {
        let reads_log = self.ownership().is_some_and(|term| term.epoch.is_none());
        (!reads_log).then_some(self.quorum_disk.own)
    }

    /// Notes what the sender knows of the quorum disk. Does it lack the latest change of that? Released programs do not tell.
    pub(super) fn lacks_the_disk(&mut self, datagram: &Datagram) -> bool {
        let Some(theirs) = datagram.disk_since else {
            return false;
        };
        let disk = &mut self.quorum_disk;
        disk.latest = disk.latest.max(theirs);
        theirs < disk.latest && self.stands(Guard::OldDisksHaveNoOwner)
    }

    /// Is this node's own copy without the latest change? Then it starts nothing by that copy.
    pub(super) fn lacks_the_latest_disk(&self) -> bool {
        let disk = &self.quorum_disk;
        disk.own < disk.latest && self.stands(Guard::LatestDiskCounts)
    }

    /// May this node contend for the disk that it knows?
    pub(super) fn has_the_disk_that_counts(&self) -> bool {
        let latest = self.quorum_disk.latest;
        let knows = |since: Option<DiskSince>| since == Some(latest);
        let is_told = || {
            self.peers
                .values()
                .any(|peer| peer.heard && knows(peer.disk_since))
        };
        !self.lacks_the_latest_disk() || !self.quorum_disk.given_back && !is_told()
    }

    /// An owner gives a disk back that counts no more.
    pub(super) fn give_back_an_old_disk(&mut self, now: Instant) {
        let orders = self.ownership().is_some_and(|term| term.epoch.is_some());
        if orders && self.lacks_the_latest_disk() {
            self.quorum_disk.given_back = true;
            self.term = None;
            self.waits_for_an_owner(self.times.discovery);
            self.push(Output::GiveBack);
            self.beat(now, None);
        }
    }
}

impl Says {
    /// The same of a node whose disk counts no more: it owns nothing, and follows nobody.
    pub(super) const fn without_the_disk(self) -> Self {
        match self {
            Self::Owns(_) | Self::Follows(_) | Self::Overdue(_) => Self::Seeks,
            Self::Seeks | Self::Waits | Self::Parked | Self::GaveWay | Self::Leaves => self,
        }
    }
}
