//! Keeps a replicated group on the node that alone has its unlogged rows or its slots.
//!
//! This is an obstacle on all other nodes, so it applies to every planned move alike.

use super::board::{Board, OrderBuilder};
use super::group::STABLE_AFTER;
use super::{Clock, Facts, Guards, Obstacle, Order, is_stable};
use crate::database::Database;
use crate::level::Level;
use crate::views::{Group, Node, one_line};

/// The keys that say what a stopped group has left on its last node.
pub(super) const LEFT_ON_LAST_KEYS: &[&str] = &["last_unlogged", "last_slots"];

/// Returns whether its configuration keeps the group from running on its present or last node.
pub(crate) fn is_sent_away(database: &Database, seen: &Facts, group: &Group) -> bool {
    let next = database.position();
    let board = Board::new(database, seen, next, Clock::default(), Guards::ALL_ON);
    let node = group.latest_node();
    let node = node.and_then(|name| board.views.nodes.get(name));
    match node.and_then(|node| board.lasting_obstacle(group, node)) {
        Some(Obstacle::NotAllowed | Obstacle::TypeMissing(_)) => true,
        Some(Obstacle::InstanceDown(_)) => {
            board.should_run(group) && board.best_candidate(group).is_some()
        }
        Some(_) | None => false,
    }
}

impl<'a> Board<'a> {
    /// Returns why the group must not be sent away from its node on purpose.
    pub(super) fn move_loss(&self, group: &Group) -> Option<String> {
        Some(self.seen.move_loss(self.views, group)?.text)
    }

    pub(super) fn loss_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        // A move that has begun was checked while the primary still ran.
        if group.is_released() && group.target.as_deref() == Some(node) {
            return None;
        }
        let loss = self.seen.loss_on(self.views, group, node)?;
        self.node_with_unreplicated(group)?;
        Some(Obstacle::WouldLose(loss.text))
    }

    /// Returns the node that alone has some of the group's data, unless the group must leave it.
    pub(super) fn node_with_unreplicated(&self, group: &Group) -> Option<&'a Node> {
        self.move_loss(group)?;
        let node = self.views.nodes.get(group.latest_node()?)?;
        // A group that has stopped for a roll waits for its node's reboot.
        if node.is_rolling() && group.assignment.is_none() {
            return Some(node);
        }
        let can_stay = match self.lasting_obstacle(group, node) {
            None | Some(Obstacle::Rolling | Obstacle::Lagging | Obstacle::NoRoom(_)) => true,
            Some(Obstacle::NotAllowed | Obstacle::TypeMissing(_) | Obstacle::LacksFencing(_)) => {
                group.assignment.is_some() && !group.is_released()
            }
            Some(_) => false,
        };
        let must_leave = !can_stay
            || group.failed.is_some()
            || self.is_failing_over(group)
            || self.disk_obstacle(group, node).is_some()
            || self.has_lost_network_alone(group, node);
        (!must_leave).then_some(node)
    }

    /// Records with the end of an assignment what the group leaves on its node.
    pub(super) fn note_what_is_left(&self, draft: &mut OrderBuilder<'_>, group: &Group) {
        let is_planned = group.node().is_some_and(|node| self.seen.is_member(node))
            && !group.fails_over
            && self.views.cluster.has_level(Level::SEVEN);
        let Some(losses) = self.seen.reported_losses(group).filter(|_| is_planned) else {
            return;
        };
        if let Some(unlogged) = &losses.unlogged {
            draft.set("last_unlogged", one_line(unlogged).as_str());
        }
        if losses.has_slots {
            draft.set("last_slots", true);
        }
    }

    /// Drops that record once the primary has had time to report for itself.
    pub(super) fn forget_what_was_left(&self, group: &Group) -> Option<Order> {
        let has_record = group.unlogged_on_last.is_some() || group.has_slots_on_last;
        if !has_record || !is_stable(self.seen, group, STABLE_AFTER) {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.clear(LEFT_ON_LAST_KEYS);
        let (name, node) = (&group.name, group.node()?);
        draft.build_order(format!("{name} is online on {node}"))
    }
}
