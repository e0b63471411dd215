//! Decides when this node may start groups that were assigned to it in an earlier epoch.
//!
//! A disk may lose acknowledged writes in a power loss. The log may then show an outdated
//! assignment for a group that has since moved. Only the node that runs the group remembers the
//! move. A node whose lease never lapsed is safe, because its groups move only after it has stopped
//! them itself. Its replica then has the records of the move, and restores them to the log.
//!
//! A node may have missed such a move if it has just started, had its replica set aside or briefly
//! lost its lease. It keeps its running groups. When it sees a new epoch, it waits for all earlier
//! leases to expire before it starts or thaws a group under an earlier epoch's assignment. Waiting
//! for all other nodes to reach the new epoch is not enough. The disk may have lost a node's
//! admission, so an unknown node may exist.
//!
//! An epoch that [continues](super::continuity) its predecessor is not new in this sense.

use super::{Node, Now, assignments, continuity};
use crate::Instant;
use crate::ids::Position;

/// Whether assignments from earlier epochs can be trusted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Trust {
    /// The time by which all leases granted before the current epoch will have expired.
    trusted_at: Instant,
    is_trusted: bool,
    /// Whether this node's lease has lapsed since its replica was last up to date with the owner.
    lease_lapsed: bool,
}

impl Trust {
    pub(super) const fn from(trusted_at: Instant) -> Self {
        Self {
            trusted_at,
            is_trusted: false,
            lease_lapsed: true,
        }
    }
}

impl Node {
    /// Stops trusting group assignments from earlier epochs until all leases from those epochs have
    /// expired.
    pub(super) fn reset_trust(&mut self, now: Now) {
        self.trust = Trust::from(self.earlier_leases_expire_at(now.at));
    }

    /// Returns when all leases granted before an epoch are certain to have expired. The epoch must
    /// have started no later than `began`.
    pub(super) fn earlier_leases_expire_at(&self, began: Instant) -> Instant {
        began + self.times.with_drift_margin(self.times.lease) + self.times.stop(true)
    }

    /// Checks whether the lease has lapsed. Runs after each input, before the input's effects are
    /// propagated.
    pub(super) fn track_lease_lapse(&mut self, now: Now) {
        if !self.lease.runs(now.at) {
            self.trust.lease_lapsed = true;
        } else if self.lease.acts(now.at) {
            self.trust.lease_lapsed = false;
        }
    }

    /// Called when the replica enters a new term. The disk may have lost the last records of the
    /// previous one.
    pub(super) fn on_new_term(&mut self, now: Now) {
        if self.trust.lease_lapsed || !self.trust.is_trusted {
            self.reset_trust(now);
        }
    }

    /// Starts trusting earlier epochs' assignments once that is safe.
    pub(super) fn update_trust(&mut self, now: Now) {
        if self.trust.is_trusted {
            return;
        }
        // An owner's lease table covers every lease.
        let is_settled = self.is_ordering() && self.next_settle_check(now.at).is_none();
        if is_settled || self.trust_deadline().is_some_and(|at| now.at >= at) {
            self.trust.is_trusted = true;
            let views = &self.views.views;
            let own = views.node_by_identity(self.me, &self.fingerprint);
            let named = assignments::groups_assigned_to(views, own, self.views.position);
            self.runner.set_assignments(now.at, named);
        }
    }

    /// Returns when this node starts to trust assignments from earlier epochs, or `None` if it
    /// already does.
    pub(super) fn trust_deadline(&self) -> Option<Instant> {
        if self.trust.is_trusted {
            return None;
        }
        Some(self.trust.trusted_at).max(self.membership.excused_groups_stop_at())
    }

    /// Returns the cutoff position for starting groups. Older assignments may keep running, but
    /// must not be started.
    pub(super) fn first_startable_position(&self, present: Position) -> Position {
        if self.replica().database().views().needs_migration() {
            return present.next();
        }
        if self.trust.is_trusted {
            return Position::START;
        }
        let first = continuity::term_epochs(self.replica().database()).last();
        Position {
            epoch: first.unwrap_or(present.epoch),
            place: 0,
        }
    }
}
