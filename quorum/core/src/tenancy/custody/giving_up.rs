//! A majority of the disks is lost, and this node has agreed to a recovery. The lost disks may come back, so it takes none of them.
//!
//! The driver keeps a note of that: the last recovery that this node or the asking one knew. A later recovery makes the note void,
//! but does not remove it, because the copy reaches its file later and may fall back to an older one. A service that starts with a
//! copy from before the recovery is bound again.
//!
//! The note is removed only when the recovery is abandoned: by an operator, or because the old disks have an owner again.

use super::guards::Guard;
use super::{Custody, Output};
use crate::Instant;
use crate::membership::Role;
use crate::node::{DiskOrder, Node, Now};
use std::time::Duration;

/// All nodes agree within this time, or the recovery does not begin.
pub const AGREEMENT_MAX: Duration = Duration::from_secs(5);

/// What a node is bound by.
#[derive(Clone, Copy, Debug)]
pub(super) struct GivenUp {
    /// The note: the time of the last recovery before this one.
    recovered_ms: u64,
    /// When it agreed, or when its service started with the note.
    since: Option<Instant>,
}

impl GivenUp {
    pub(super) const fn noted(recovered_ms: u64) -> Self {
        Self {
            recovered_ms,
            since: None,
        }
    }
}

impl Custody {
    /// From now on this node takes none of its disks, even if a majority comes back. The driver makes the returned note durable
    /// before it reports that, and passes it to each later [`Start`](super::Start).
    ///
    /// `asked_after` is [`Self::last_recovery`] of the node that asks. Returns `None`, and changes nothing, while the cluster has an
    /// owner.
    pub fn give_disks_up(&mut self, node: &mut Node, now: Now, asked_after: u64) -> Option<u64> {
        if Self::knows_an_owner(node, now) {
            return None;
        }
        // A copy that has missed an earlier recovery must not take that one for this one when it catches up.
        let mut recovered_ms = Self::last_recovery(node);
        if self.orders.guards.stands(Guard::NoteCountsFromTheAsker) {
            recovered_ms = recovered_ms.max(asked_after);
        }
        let given_up = GivenUp {
            recovered_ms,
            since: Some(now.at),
        };
        if self.given_up.replace(given_up).is_none() {
            self.order_disk(node, now, DiskOrder::Withdraw);
        }
        Some(recovered_ms)
    }

    /// The time of the last recovery in this node's copy; zero if there was none.
    #[must_use]
    pub const fn last_recovery(node: &Node) -> u64 {
        node.views().cluster.disk_since.recovered_ms
    }

    /// Does this node wait for a recovery?
    #[must_use]
    pub const fn has_given_disks_up(&self) -> bool {
        self.given_up.is_some()
    }

    /// The recovery is abandoned, and the old disks count again.
    pub fn abandon_recovery(&mut self, node: &mut Node, now: Now) {
        if self.has_given_disks_up() {
            self.orders.push(Output::RemoveNote);
            self.take_disks_again(node, now);
        }
    }

    /// Is this node the owner, or does it have a lease of one?
    #[must_use]
    pub fn knows_an_owner(node: &Node, now: Now) -> bool {
        matches!(node.role(now.at), Role::Owner { .. } | Role::Member { .. })
    }

    /// Is the recovery done, or has it come to nothing?
    pub(super) fn follow_recovery(&mut self, node: &mut Node, now: Now) {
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
        // An owner may still lose its disks and agree, as long as the nodes are being asked. Its lease must be from after that.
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
        if let Some(wish) = self.wish {
            self.order_disk(node, now, wish);
        }
    }
}
