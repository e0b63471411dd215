//! The `with` setting names another group, called the leader. A group with this setting runs on the
//! leader's node and moves when the leader moves.
//!
//! Like `apart`, `with` is only a preference. If a group cannot run on the same node as the first
//! group in its `with` list, it runs elsewhere.

use super::Order;
use super::board::{Board, OrderBuilder};
use super::capacity::uses_capacity;
use crate::views::{Assignment, Group, Node, ReferenceTarget};

impl<'a> Board<'a> {
    /// Returns the groups linked to `group` by `with`, in either direction.
    fn partners(&self, group: &Group) -> Vec<&'a Group> {
        let named = ReferenceTarget::With(group.name.clone());
        let own = group.with.iter().map(String::as_str);
        let names = own.chain(self.views.index.referrers(&named));
        let partners = names.filter_map(|name| self.views.groups.get(name));
        partners.filter(|other| self.should_run(other)).collect()
    }

    /// Returns how many groups linked to this group by `with` would be on other nodes, and whether
    /// `node` lacks the capacity for those groups.
    pub(super) fn colocation_penalty(&self, group: &Group, node: &Node) -> (usize, bool) {
        let mut away = self.partners(group);
        away.retain(|other| self.expected_node(other) != Some(&node.name));
        let coming = away
            .iter()
            .filter(|other| !uses_capacity(other, &node.name));
        let need = coming.fold(group.size, |sum, other| sum.plus(other.size));
        let lacks_capacity =
            !away.is_empty() && self.describe_shortfall(group, need, node).is_some();
        (away.len(), lacks_capacity)
    }

    /// Returns the node of the first group in the `with` list, if `group` can run there.
    pub(super) fn leaders_node(&self, group: &Group) -> Option<&'a Node> {
        let leader = self.views.groups.get(group.with.first()?)?;
        let there = leader.assignment.as_ref().filter(|one| !one.released)?;
        let is_settled = leader.migration.is_none() && leader.target.is_none();
        let node = self.eligible_node(group, &there.node)?;
        let is_good =
            !self.has_failed_on(group, node) && !self.migration_failed_recently(group, node);
        (is_settled && is_good && self.is_online(leader, there)).then_some(node)
    }

    /// Decides whether to move the group to the node of the first group in its `with` list.
    pub(super) fn plan_move_to_leader(&self, group: &Group, present: &Assignment) -> Option<Order> {
        let to = self.leaders_node(group)?;
        if to.name == present.node || !self.is_online(group, present) {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.move_group_to(group, present, &to.name);
        let (name, leader) = (&group.name, group.with.first()?);
        draft.build_order(format!("{name} follows {leader} to {}", to.name))
    }
}
