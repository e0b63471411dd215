//! Gives up the quorum disks after a majority of them is lost and this node has agreed to a
//! recovery. The lost disks may come back, so the node must not take any of them.
//!
//! The driver persists the agreement in a record called the *note*. It holds the time of the last
//! recovery known to this node or to the requesting node. A later recovery voids the note, but the
//! note is kept. This is because the replica is saved to its file only afterwards, and may fall
//! back to an older version. If the service then starts with a replica from before the recovery,
//! the note applies again.
//!
//! The node deletes its persisted agreement only when the recovery is abandoned. This happens on an
//! operator's request, or when the old disks have an owner again.

use super::guards::Guard;
use super::{DiskManager, Output};
use crate::Instant;
use crate::membership::Role;
use crate::node::{DiskOrder, Node, Now};
use std::time::Duration;

/// Timeout for all nodes to agree. If it expires, the recovery does not begin.
pub const AGREEMENT_MAX: Duration = Duration::from_secs(5);

/// A node's commitment not to take its old disks.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingRecovery {
    /// The time of the previous recovery, in milliseconds. The node persists this value to record
    /// that it agreed to give up its disks.
    recovered_ms: u64,
    /// When the node agreed to the recovery, or when its service started and found the persisted
    /// agreement.
    since: Option<Instant>,
}

impl PendingRecovery {
    pub(super) const fn from_note(recovered_ms: u64) -> Self {
        Self {
            recovered_ms,
            since: None,
        }
    }
}

impl DiskManager {
    /// Stops this node from taking any of its disks, even if a majority comes back. The driver must
    /// persist the returned note before it reports the agreement, and pass the note to every later
    /// [`Start`](super::Start).
    ///
    /// Gives up the quorum disks for a recovery. `asked_after` is the requesting node's
    /// [`Self::last_recovery`]. Returns `None` and changes nothing while the cluster has an owner.
    pub fn give_up_disks(&mut self, node: &mut Node, now: Now, asked_after: u64) -> Option<u64> {
        if Self::knows_an_owner(node, now) {
            return None;
        }
        // The replica may have missed an earlier recovery, and will see it when it catches up. This
        // node must not mistake it for the current recovery.
        let mut recovered_ms = Self::last_recovery(node);
        if self.orders.guards.stands(Guard::NoteCountsFromTheAsker) {
            recovered_ms = recovered_ms.max(asked_after);
        }
        let given_up = PendingRecovery {
            recovered_ms,
            since: Some(now.at),
        };
        node.end_excuses();
        if self.given_up.replace(given_up).is_none() {
            self.handle_disk_order(node, now, DiskOrder::Withdraw);
        }
        Some(recovered_ms)
    }

    /// Returns the time of the last recovery in this node's replica, or zero if there was none.
    #[must_use]
    pub const fn last_recovery(node: &Node) -> u64 {
        node.views().cluster.disk_since.recovered_ms
    }

    /// Returns whether this node is waiting for a recovery.
    #[must_use]
    pub const fn has_given_up_disks(&self) -> bool {
        self.given_up.is_some()
    }

    /// Abandons the recovery, so that the old disks are used again.
    pub fn abandon_recovery(&mut self, node: &mut Node, now: Now) {
        if self.has_given_up_disks() {
            self.orders.push(Output::RemoveNote);
            self.take_disks_again(node, now);
        }
    }

    /// Returns whether this node is the owner or has a lease from an owner.
    #[must_use]
    pub fn knows_an_owner(node: &Node, now: Now) -> bool {
        matches!(node.role(now.at), Role::Owner { .. } | Role::Member { .. })
    }

    /// Resumes using the disks if the recovery has completed or was abandoned.
    pub(super) fn poll_recovery(&mut self, node: &mut Node, now: Now) {
        let Some(given_up) = &mut self.given_up else {
            return;
        };
        let since = *given_up.since.get_or_insert(now.at);
        if Self::last_recovery(node) > given_up.recovered_ms {
            if !self.orders.guards.stands(Guard::NoteOutlastsTheRecovery) {
                self.orders.push(Output::RemoveNote);
            }
            return self.take_disks_again(node, now);
        }
        // While agreements are being collected, an owner may still lose its disks and agree to the
        // recovery. Only a lease granted after that period shows that the old disks still have an
        // owner.
        let is_decided = now.at >= since + AGREEMENT_MAX + node.times().lease * 2
            || !self.orders.guards.stands(Guard::NoteOutlastsTheAgreement);
        let has_old_owner =
            matches!(node.role(now.at), Role::Member { owner } if node.knows_same_disk(owner));
        if is_decided && has_old_owner && node.lease().acts(now.at) {
            self.abandon_recovery(node, now);
        }
    }

    fn take_disks_again(&mut self, node: &mut Node, now: Now) {
        self.given_up = None;
        if let Some(order) = self.intent {
            self.handle_disk_order(node, now, order);
        }
    }
}
