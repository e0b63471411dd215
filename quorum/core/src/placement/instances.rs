//! Where instances run: never two on one node, and not on a node that is drained.

use super::board::{Board, OrderBuilder};
use super::{Obstacle, Order, State};
use crate::views::{Group, Node};
use std::ops::ControlFlow::{self, Break, Continue};

impl<'a> Board<'a> {
    /// Decides for an instance, or continues with the rules that apply to every group.
    pub(super) fn plan_instance(&self, group: &Group) -> ControlFlow<Option<Order>> {
        if group.instances.is_none() {
            return Continue(());
        }
        let present = group.assignment.as_ref();
        let present = present.filter(|present| !present.released && self.should_run(group));
        if let Some(node) = present.and_then(|present| self.views.nodes.get(&present.node)) {
            let is_bound = group.bound_node().is_some();
            if !self.seen.is_member(&node.name) {
                // An evicted node is removed only after its last assignment.
                if node.evicted && self.ranked_candidates(group).is_empty() {
                    let reason = format!("{} was evicted: {} is released", node.name, group.name);
                    return Break(self.release(group, "placement", reason));
                }
                // A bound instance keeps its assignment, and resumes when its node returns.
                return if is_bound { Break(None) } else { Continue(()) };
            }
            if self.drains_instance(group, node) {
                if is_bound && self.has_departing_groups(node) {
                    return Break(None);
                }
                let reason = format!("{} is being drained: {} is released", node.name, group.name);
                return Break(self.release(group, "placement", reason));
            }
        }
        self.plan_update(group)
            .map_or(Continue(()), |order| Break(Some(order)))
    }

    /// Returns the other instances of the same parent.
    pub(super) fn other_instances(&self, group: &Group) -> impl Iterator<Item = &'a Group> {
        let all = group.parent().map(|parent| self.views.instances_of(parent));
        all.into_iter()
            .flatten()
            .filter(|one| one.name != group.name)
    }

    /// Returns whether a drain stops the instance on `node` even if no other node can take it. The
    /// last instance that works outlasts a pause, like an ordinary group.
    pub(super) fn drains_instance(&self, group: &Group, node: &Node) -> bool {
        let serves = |other: &Group| {
            let present = other.assignment.as_ref().filter(|one| !one.released);
            present.is_some_and(|present| {
                let host = self.views.nodes.get(&present.node);
                host.is_some_and(|host| !host.is_draining() && !host.leaving)
                    && self.seen.is_member(&present.node)
                    && self.is_online(other, present)
            })
        };
        if group.bound_node().is_some() {
            let is_last = || self.is_serving(group) && !self.other_instances(group).any(serves);
            // It keeps running for as long as a group needs it there.
            return self.views.is_drained(group)
                && self.stop_blocker(group).is_none()
                && (node.leaving || node.is_rolling() || !is_last());
        }
        node.is_draining() && self.other_instances(group).any(serves)
    }

    /// Returns whether a group that can move has yet to leave `node`.
    fn has_departing_groups(&self, node: &Node) -> bool {
        self.views
            .groups_on(&node.name)
            .filter(|one| one.bound_node().is_none())
            .any(|one| self.is_leaving(one))
    }

    /// Returns an obstacle if another instance of the same parent is on `node` or is moving there.
    pub(super) fn instance_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        if group.node() == Some(node) {
            return None;
        }
        let mut others = self.other_instances(group);
        let other =
            others.find(|one| [one.node(), self.destination_of(one)].contains(&Some(node)))?;
        Some(Obstacle::HasInstance(other.name.clone()))
    }

    /// Returns the state of a bound instance whose node cannot run it.
    pub(super) fn absent_state(&self, group: &Group) -> Option<State> {
        let node = self.views.nodes.get(group.bound_node()?)?;
        let why = self.obstacle(group, node)?;
        let is_waiting = matches!(why, Obstacle::InstanceNotOnline(_)) || group.awaits.is_some();
        (!is_waiting).then(|| State::Absent(node.name.clone(), why))
    }

    /// Returns the order that removes a deleted parent after its last instance.
    pub(super) fn order_for_parent(&self, parent: &Group) -> Option<Order> {
        if !parent.deleting || self.views.instances_of(&parent.name).next().is_some() {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, parent, "placement");
        draft.clear_all();
        draft.build_order(format!("{} has stopped and was deleted", parent.name))
    }
}
