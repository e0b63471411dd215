//! Node methods beyond the driver API, for use by the quorum disk manager.

use super::local_replica::LocalReplica;
use super::{Node, Now};
use crate::Instant;
use crate::ids::{Incarnation, NodeNumber};
use crate::times::ClusterTimes;
use crate::views::{DiskSet, Edit};

impl Node {
    /// Returns whether this owner's epoch has started and every earlier owner is certain to have
    /// stopped. Used by the simulator's checkers.
    #[must_use]
    pub fn answers_as_owner(&self, now: Instant) -> bool {
        let from = self.membership.orders_from();
        self.is_ordering() && from.is_some_and(|from| now >= from)
    }

    pub(crate) const fn number(&self) -> NodeNumber {
        self.me
    }

    pub(crate) const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    pub(crate) const fn times(&self) -> &ClusterTimes {
        &self.times
    }

    pub(crate) fn has_outputs(&self) -> bool {
        !self.outputs.is_empty()
    }

    /// Returns whether this node owns the disks but has not received their log yet.
    pub(crate) const fn waits_for_log(&self) -> bool {
        matches!(self.local_replica, LocalReplica::Reading(_))
    }

    /// Returns whether this owner's epoch is durable, so that its replica has every committed
    /// change.
    pub(crate) fn has_started_epoch(&self) -> bool {
        self.is_ordering()
    }

    /// Reopens the log after it has stopped accepting writes in this epoch. The node remains the
    /// owner.
    pub(crate) fn restart_epoch(&mut self, now: Now, why: &str) {
        if let Some(term) = &mut self.term {
            term.parks = false;
            self.reopen_log(now, why);
        }
        self.propagate_outputs(now);
    }

    /// Returns whether this owner's replica is intact and may be written to a disk. If not, the
    /// node reads the log again.
    pub(crate) fn has_intact_replica(&mut self, now: Now) -> bool {
        if self.replica().database().is_sound() {
            return true;
        }
        if let Some(ordering) = self.local_replica.ordering() {
            ordering.check();
        }
        self.propagate_outputs(now);
        false
    }

    /// Logs a change that replaces the disk set. Does nothing while an earlier change to the set is
    /// not yet durable.
    pub(crate) fn submit_disk_set_change(&mut self, now: Now, set: &DiskSet, reason: String) {
        let may_order = self.may_change_membership(now.at);
        let done = &self.views.views.cluster.disks;
        let Some(ordering) = self.local_replica.ordering().filter(|_| may_order) else {
            return;
        };
        if ordering.newest().views().cluster.disks != *done {
            return;
        }
        let mut edit = Edit::new(ordering.newest());
        set.write(&mut edit);
        let effects = edit.into_effects();
        ordering.append_automatic_change(now.clock.wall_ms, DiskSet::ORDERED_BY, reason, effects);
        self.propagate_outputs(now);
    }
}
