//! The quorum disk as a thing that groups live on: it goes to another node when everything on it has stopped.
//!
//! The owner gives it away at once then, and whoever has it next begins an epoch. That ends the order, also when another node than
//! the one in it has taken the disk. So the order needs no time limit.

use super::board::{Board, Draft};
use super::{Guard, Order, can_own};
use crate::views::Group;

impl Board<'_> {
    /// The node that the quorum disk is about to go to.
    pub(super) fn hand_over(&self) -> Option<&str> {
        let order = self.views.cluster.hand_over.as_ref()?;
        let valid =
            order.since.epoch == self.next.epoch || !self.stands(Guard::HandOverEndsWithItsEpoch);
        (valid && order.to != self.seen.owner).then_some(order.to.as_str())
    }

    /// The same, when nothing on the disk runs any more.
    pub(super) fn disk_may_go(&self) -> Option<&str> {
        let busy = self.groups_on_it().any(|group| group.assignment.is_some());
        let busy = busy && self.stands(Guard::HandOverWaitsForStops);
        self.hand_over().filter(|_| !busy && !self.is_draining())
    }

    /// Whether a group is down on its way from a paused owner to another node. A new owner may need
    /// a lease before it places anything, so the group goes first. That does not apply if there are
    /// groups on the disk, which are down until it has moved.
    fn is_draining(&self) -> bool {
        let owner = &self.seen.owner;
        let is_in_transit = |group: &Group| {
            let moves = group.back.as_ref() == Some(owner) && group.migration.is_none();
            let is_stuck = group.held || group.failed.is_some();
            let present = group.assignment.as_ref().filter(|_| moves && !is_stuck);
            present.is_some_and(|one| one.released || !self.is_online(group, one))
        };
        self.views.nodes.get(owner).is_some_and(|node| node.paused)
            && self.groups_on_it().next().is_none()
            && self.views.groups.values().any(is_in_transit)
    }

    /// An order to hand it over is cleared away when it has been carried out, and when it cannot be.
    pub(super) fn order_for_disk(&self) -> Option<Order> {
        let order = self.views.cluster.hand_over.as_ref()?;
        let node = self.views.nodes.get(&order.to);
        let able = node.is_some_and(|node| !node.leaving && !node.evicted)
            && can_own(self.views, self.seen, &order.to);
        let held = self
            .groups_on_it()
            .any(|group| group.held && group.assignment.is_some());
        if self.hand_over().is_some() && able && !held {
            // What is on the disk stands still until this owner has given it away.
            return None;
        }
        let mut draft = Draft::of(self, "cluster".into(), "placement");
        // Earlier versions have set a time limit, too.
        draft.clear(&["disk_to", "disk_to_since", "disk_to_until_ms"]);
        let owner = &self.seen.owner;
        draft.order(if order.to == *owner {
            format!("the quorum disk is with {owner}")
        } else {
            format!(
                "{} did not take the quorum disk: it is with {owner}",
                order.to
            )
        })
    }

    fn groups_on_it(&self) -> impl Iterator<Item = &Group> {
        self.views
            .groups
            .values()
            .filter(|group| group.is_on_quorum_disk())
    }
}
