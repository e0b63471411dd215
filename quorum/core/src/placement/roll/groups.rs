//! The effects of a roll on the placement of groups.

use super::AUTHOR;
use super::Fault;
use super::jobs::ended_jobs_note;
use crate::placement::board::{Board, OrderBuilder};
use crate::placement::group::AssignmentCause;
use crate::placement::{Obstacle, Order};
use crate::views::roll::{Roll, Stage, Turn};
use crate::views::{Assignment, Group, Node};

impl<'a> Board<'a> {
    /// Returns whether the group stops during its node's turn if no other node can run it.
    pub(in crate::placement) fn stops_for_roll(&self, group: &Group) -> bool {
        let roll = self.views.open_roll();
        roll.is_some_and(|roll| roll.accepts(&Fault::Stranded(group.name.clone())))
    }

    /// Returns whether the roll bars the group from `node` even as a last resort. A node that only
    /// waits for its command or its reboot may still take a group, and is then drained again.
    pub(in crate::placement) fn is_barred_by_roll(&self, group: &Group, node: &Node) -> bool {
        let turn = node
            .turn
            .as_ref()
            .filter(|_| node.is_rolling() && !group.keeps_running);
        turn.is_some_and(|turn| {
            turn.is_executing() || turn.failure().is_some() || self.stops_for_roll(group)
        })
    }

    /// Returns the nodes of the roll to which a group may turn when it has no node, or its own is
    /// lost. A group that the roll has stopped may start again on its returned node, even if that
    /// is paused.
    pub(in crate::placement) fn roll_refuges(&self, group: &Group) -> Vec<&'a Node> {
        if group.node().is_none() && self.stops_for_roll(group) {
            let last = group
                .last
                .as_deref()
                .and_then(|last| self.eligible_for_return(group, last));
            let is_back = |turn: &Turn| turn.stage == Stage::Return || turn.is_suspended();
            return Vec::from_iter(last.filter(|node| node.turn.as_ref().is_some_and(is_back)));
        }
        let needs_refuge = match group.node() {
            Some(node) => !self.seen.is_member(node),
            None => self.roll_waits_for_start(group),
        };
        if !needs_refuge {
            return Vec::new();
        }
        let nodes = self
            .views
            .nodes
            .values()
            .filter(|node| node.is_rolling() && !node.paused);
        nodes
            .filter_map(|node| self.eligible_for_return(group, &node.name))
            .collect()
    }

    /// Returns whether every turn waits while the group is down. An instance waits for its node.
    fn roll_waits_for_start(&self, group: &Group) -> bool {
        let is_accepted = |roll: &Roll| roll.accepts(&Fault::GroupDown(group.name.clone()));
        group.parent().is_none() && !self.views.open_roll().is_none_or(is_accepted)
    }

    /// Returns whether the group was migrating to a node in its turn, and may not fail over to it.
    /// That turn waits until the migration ends.
    pub(in crate::placement) fn migration_blocks_roll(&self, group: &Group) -> bool {
        let target = group.migration_copy_node();
        let target = target.and_then(|name| self.views.nodes.get(name));
        target.is_some_and(Node::is_rolling) && self.stops_for_roll(group)
    }

    /// Returns the node that the group has left for the roll, while that node's turn lasts.
    fn home_in_roll(&self, group: &Group) -> Option<&'a Node> {
        let began = self.views.open_roll().and(group.left_for)?;
        let mut turns = self.views.turns();
        Some(
            turns
                .find(|(_, turn)| turn.began == Some(began) && turn.stage.is_active())?
                .0,
        )
    }

    /// Records with a new assignment whether the roll will move the group back.
    pub(in crate::placement) fn write_roll_home(
        &self,
        draft: &mut OrderBuilder<'_>,
        group: &Group,
        to: &str,
        cause: AssignmentCause,
    ) {
        let from = group.node().filter(|from| *from != to);
        let Some(from) = from.and_then(|from| self.views.nodes.get(from)) else {
            return;
        };
        let is_sent = cause == AssignmentCause::Sent;
        if !is_sent && self.home_in_roll(group).is_some() {
            return;
        }
        let turn = from.turn.as_ref().filter(|_| from.is_rolling() && !is_sent);
        match turn.and_then(|turn| turn.began) {
            Some(began) => draft.set("left_for", began.to_string()),
            None => draft.clear(&["left_for"]),
        }
    }

    /// Returns an obstacle that shows a defect of `node`, as opposed to an operator's choice.
    pub(super) fn defect_for(&self, group: &Group, node: &Node) -> Option<Obstacle> {
        self.obstacle(group, node).filter(|why| {
            matches!(
                why,
                Obstacle::Offline
                    | Obstacle::Leaving
                    | Obstacle::Lagging
                    | Obstacle::StaleCopy
                    | Obstacle::Unable(_)
                    | Obstacle::Unreached(..)
                    | Obstacle::NoReference(_)
                    | Obstacle::InstanceNotOnline(_)
                    | Obstacle::LacksFencing(_)
            )
        })
    }

    /// Moves the group back to the node that it has left for the roll. There is only one attempt.
    pub(in crate::placement) fn return_after_roll(
        &self,
        group: &Group,
        present: &Assignment,
    ) -> Option<Order> {
        let home = self.home_in_roll(group)?;
        let is_due =
            home.roll_stage() == Some(Stage::Failback) && self.views.open_roll()?.halted.is_none();
        if !is_due || !self.is_online(group, present) || self.defect_for(group, home).is_some() {
            return None;
        }
        let (name, on, to) = (&group.name, &present.node, &home.name);
        let mut draft = OrderBuilder::for_group(self, group, AUTHOR);
        draft.clear(&["left_for"]);
        let reason = if let Some(why) = self.obstacle(group, home) {
            format!("{name} stays on {on}: {to} {why}")
        } else if on == to || self.leaders_node(group).is_some() {
            format!("{name} needs no move back to {to}")
        } else {
            let has_job = self.has_running_job(group);
            if has_job && self.waits_for_jobs(home.turn.as_ref()?) {
                return None;
            }
            draft.move_group_to(group, present, to);
            let note = ended_jobs_note(has_job.then_some(group));
            format!("{name} goes back to {to}, which it left for the roll{note}")
        };
        draft.build_order(reason)
    }
}
