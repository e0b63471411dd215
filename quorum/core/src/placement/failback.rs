//! Failback: a group that the cluster has moved returns to the node that it prefers.

use super::board::{Board, FAILURE_PERIOD, MOVES_PERIOD, OrderBuilder};
use super::{Guard, Order};
use crate::views::{Assignment, Group, Node};
use std::time::Duration;

/// How long a node must have been a member before groups fail back to it.
const UPTIME_MIN: Duration = Duration::from_mins(5);
/// How long the instances that a group needs on a node must have served before it fails back.
const INSTANCE_UPTIME_MIN: Duration = Duration::from_mins(1);
/// Maximum number of failback attempts in six hours. The planner makes at most one attempt per
/// hour.
const TRIES_MAX: usize = 3;

impl Board<'_> {
    /// Returns the group's failback order, if one is due.
    pub(super) fn fail_back(&self, group: &Group, present: &Assignment) -> Option<Order> {
        let open = group.may_fail_back(self.clock.weekday(), self.clock.minute)
            || !self.is_enabled(Guard::FailbackKeepsItsHours);
        let displaced =
            group.displaced.is_some() || !self.is_enabled(Guard::FailbackUndoesTheClusterOnly);
        // A group on the quorum disk does not fail back, because the disk would have to move with
        // it.
        if !open || !displaced || group.is_on_quorum_disk() || !self.is_online(group, present) {
            return None;
        }
        let present_node = self.views.nodes.get(&present.node);
        let present_crowding = present_node.map(|node| self.crowding(group, node));
        let present_rank = group.preference_rank(&present.node);
        let better = group
            .prefer
            .iter()
            .take_while(|name| group.preference_rank(name) < present_rank);
        let home = group.displaced.iter().filter(|_| group.prefer.is_empty());
        let goals = better
            .chain(home)
            .filter_map(|name| self.eligible_node(group, name));
        let goal = goals
            .filter(|node| node.name != present.node && self.is_failback_target(group, node))
            .filter(|node| Some(self.crowding(group, node)) <= present_crowding)
            .min_by_key(|node| {
                (
                    group.preference_rank(&node.name),
                    self.crowding(group, node),
                    !group.was_moved_from(&node.name),
                    self.count_other_groups_on(&node.name, &group.name),
                )
            })?;
        if self.leaders_node(group).is_some() {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "failback");
        draft.move_group_to(group, present, &goal.name);
        draft.clear(&["away_from"]);
        draft.build_order(format!(
            "{} goes back to {}, which it prefers",
            group.name, goal.name
        ))
    }

    fn is_failback_target(&self, group: &Group, node: &Node) -> bool {
        let up_for = self.seen.nodes.get(&node.name).map(|seen| seen.up_for);
        let steady = up_for.is_some_and(|span| span >= UPTIME_MIN) && !self.is_quarantined(node);
        let tries = self.failures_on(group, &node.name, MOVES_PERIOD);
        let just_failed = self.failures_on(group, &node.name, FAILURE_PERIOD) > 0;
        !self.migration_failed_recently(group, node)
            && self.has_steady_instances(group, node, INSTANCE_UPTIME_MIN)
            && !self.is_unchecked(group, node)
            && !self.lacks_replies(group, node)
            && node.roll_stage() != Some(crate::views::roll::Stage::Return)
            && (steady || !self.is_enabled(Guard::FailbackWaitsForASteadyNode))
            && (tries < TRIES_MAX && !just_failed
                || !self.is_enabled(Guard::FailbackTriesAreBounded))
    }
}
