//! Hands the quorum disk to another node once all groups stored on it have stopped.
//!
//! Once the groups have stopped, the owner hands over the disk immediately, and the next owner
//! starts an epoch. The new epoch ends the hand-over request, even if a node other than the
//! designated one took the disk. The request therefore needs no timeout.

use super::board::{Board, OrderBuilder};
use super::{Guard, Order, can_own};
use crate::views::{Group, Subset};

impl Board<'_> {
    /// Returns the target of a pending hand-over.
    pub(super) fn hand_over_target(&self) -> Option<&str> {
        let order = self.views.cluster.hand_over.as_ref()?;
        let valid = order.since.epoch == self.next.epoch
            || !self.is_enabled(Guard::HandOverEndsWithItsEpoch);
        (valid && order.to != self.seen.owner).then_some(order.to.as_str())
    }

    /// Returns whether a pending hand-over waits until the group has no node.
    pub(super) fn moves_with_disk(&self, group: &Group) -> bool {
        group.is_on_quorum_disk()
            && self.hand_over_target().is_some()
            && self.node_with_files(group).is_none()
    }

    /// Returns the target of a pending hand-over once no group on the disk is running.
    pub(super) fn ready_hand_over_target(&self) -> Option<&str> {
        let busy = self
            .groups_on_quorum_disk()
            .any(|group| group.assignment.is_some());
        let busy = busy && self.is_enabled(Guard::HandOverWaitsForStops);
        self.hand_over_target()
            .filter(|_| !busy && !self.is_draining())
    }

    /// Returns whether a group is down because it is moving off a paused owner. That move finishes
    /// before the disk is handed over, because a new owner may have to wait a lease period before
    /// it places any group. The hand-over does not wait if any group is on the quorum disk, since
    /// such groups stay down until the disk has moved.
    fn is_draining(&self) -> bool {
        let owner = &self.seen.owner;
        let is_in_transit = |group: &Group| {
            let moves = group.back.as_ref() == Some(owner) && group.migration.is_none();
            let is_stuck = group.held || group.failed.is_some();
            let present = group.assignment.as_ref().filter(|_| moves && !is_stuck);
            present.is_some_and(|one| one.released || !self.is_online(group, one))
        };
        self.views.nodes.get(owner).is_some_and(|node| node.paused)
            && self.groups_on_quorum_disk().next().is_none()
            && self.views.groups_in(Subset::Moving).any(is_in_transit)
    }

    /// Clears a hand-over order that has completed or cannot be carried out.
    pub(super) fn clear_finished_hand_over(&self) -> Option<Order> {
        let order = self.views.cluster.hand_over.as_ref()?;
        let node = self.views.nodes.get(&order.to);
        let able = node.is_some_and(|node| !node.leaving && !node.evicted)
            && can_own(self.views, self.seen, &order.to);
        let held = self
            .groups_on_quorum_disk()
            .filter(|group| group.assignment.is_some())
            .any(|group| group.held || self.node_with_files(group).is_some());
        if self.hand_over_target().is_some() && able && !held {
            // Groups stored on the quorum disk stay stopped until this owner has handed over the
            // disk.
            return None;
        }
        let mut draft = OrderBuilder::for_prefix(self, "cluster".into(), "placement");
        // Earlier versions also set a timeout.
        draft.clear(&["disk_to", "disk_to_since", "disk_to_until_ms"]);
        let owner = &self.seen.owner;
        draft.build_order(if order.to == *owner {
            format!("{owner} now owns the quorum disk")
        } else {
            format!(
                "{} did not take over the quorum disk; {owner} owns it",
                order.to
            )
        })
    }

    pub(super) fn groups_on_quorum_disk(&self) -> impl Iterator<Item = &Group> {
        self.views.groups_in(Subset::OnQuorumDisk)
    }
}
