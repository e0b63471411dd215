//! Plans the next step for one group.
//!
//! ```text
//!   unassigned ──start──► assigned ──release──► released ──report or lease expiry──► reassigned
//!       ▲                    │ node lost, lease expired              │
//!       │                    └──────────► reassigned                 │ no node should run it
//!       └────────────────────────────────────────────────────────────┘
//! ```

use super::board::{Board, OrderBuilder};
use super::followed::{abandon_files, with_files_note};
use super::move_losses::LEFT_ON_LAST_KEYS;
use super::{Guard, ObservedFailure, Obstacle, Order, Wait};
use crate::views::{Assignment, Group, Node};
use std::ops::ControlFlow;
use std::time::Duration;

/// How long a group must stay online before its move counts as complete. Many programs start even
/// where they cannot run, and then exit immediately.
pub(super) const STABLE_AFTER: Duration = Duration::from_secs(5);

/// Returns whether the failure is obsolete: a change has since removed or stopped the failed
/// resource, but the node has not seen that change yet.
fn is_obsolete_failure(group: &Group, failure: &ObservedFailure) -> bool {
    let failed = failure.resource.as_deref();
    let is_gone = |name| group.resources.get(name).is_none_or(|one| !one.wanted);
    failed.is_some_and(is_gone)
}

/// The reason for a new assignment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AssignmentCause {
    /// The group was unassigned.
    Start,
    /// An operator or a failback chose the node.
    Sent,
    /// A planned move has failed.
    Back,
    /// The cluster chose the node automatically.
    Chosen,
}

impl<'a> Board<'a> {
    /// Returns the decision that is due for this group, if any.
    pub(super) fn order_for(&self, group: &Group) -> Option<Order> {
        if group.held && self.is_enabled(Guard::HeldIsLeftAlone) {
            return None;
        }
        if let ControlFlow::Break(order) = self.plan_instance(group) {
            return order;
        }
        match &group.assignment {
            None => self.plan_unassigned(group),
            Some(present) if present.released => self.plan_released(group, present),
            Some(present) if self.seen.is_member(&present.node) => {
                self.plan_running(group, present)
            }
            Some(present) => self.fail_over(group, present),
        }
    }

    /// Returns the node that takes over the group when its current node is lost. The group may
    /// start there immediately, or only after other groups have started or stopped.
    pub(super) fn target_after_node_loss(&mut self, group: &'a Group) -> Option<String> {
        if let Some(to) = self.plain_failover_target(group) {
            debug_assert_eq!(
                self.order_for(group)
                    .as_ref()
                    .and_then(Order::assigned_node),
                Some(to.name.as_str())
            );
            self.record_assignment(group, &to.name);
            return Some(to.name.clone());
        }
        if let Some(order) = self
            .order_for(group)
            .or_else(|| self.plan_reservation(group))
        {
            self.record_order(group, &order);
            return order
                .assigned_node()
                .or(self
                    .reserved_node(group)
                    .filter(|_| self.may_fail_over(group)))
                .map(str::to_owned);
        }
        group.awaits.clone().filter(|_| self.may_fail_over(group))
    }

    /// Does the same for a group that starts only once another is online.
    pub(super) fn later_target_after_node_loss(&mut self, group: &'a Group) -> Option<String> {
        let waits = matches!(self.start_blocker(group), Some(Wait::Group(_)));
        let to = (waits && self.may_fail_over(group)).then(|| self.best_candidate(group))??;
        self.record_assignment(group, &to.name);
        Some(to.name.clone())
    }

    /// Returns the node that [`Self::fail_over`] chooses, unless a special rule applies. A status
    /// asks for every group, and building the orders would take longer than choosing the nodes.
    fn plain_failover_target(&self, group: &Group) -> Option<&'a Node> {
        let is_plain = group.is_at_rest()
            && group.instances.is_none()
            && self.may_fail_over(group)
            && self.should_run(group)
            && !self.must_wait(group)
            && !self.is_bound_to_lost_node(group);
        is_plain.then(|| self.best_candidate(group))?
    }

    fn may_fail_over(&self, group: &Group) -> bool {
        let is_free = |present| self.has_given_up_node(group, present);
        !group.held && group.assignment.as_ref().is_some_and(is_free)
    }

    /// Plans for an unassigned group.
    fn plan_unassigned(&self, group: &Group) -> Option<Order> {
        if group.deleting {
            let mut draft = OrderBuilder::for_group(self, group, "placement");
            draft.clear_all();
            draft.clear_history(group);
            return draft.build_order(format!("{} has stopped and was deleted", group.name));
        }
        if !self.should_run(group) || self.views.stays_failed(group) || self.must_wait(group) {
            return None;
        }
        let to = self.best_candidate(group)?.name.clone();
        let draft = OrderBuilder::for_group(self, group, "placement");
        let reason = format!("{} starts on {to}", group.name);
        self.assign(draft, group, &to, AssignmentCause::Start, reason)
    }

    /// Plans for a group whose node is not a member.
    fn fail_over(&self, group: &Group, present: &Assignment) -> Option<Order> {
        let lost = &present.node;
        if !self.has_given_up_node(group, present) {
            return None;
        }
        if !self.should_run(group)
            || self.views.stays_failed(group)
            || self.migration_blocks_roll(group)
            || self.moves_with_disk(group)
        {
            return self.unassign(group, present);
        }
        if self.must_wait(group) {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "failover");
        if self.is_bound_to_lost_node(group) {
            if group.failed.is_some() {
                return None;
            }
            let why = self.move_limit_message(group, &format!("{lost} was lost"));
            draft.set("failed", why.as_str());
            return draft.build_order(format!("{}: {why}", group.name));
        }
        let back = self.node_before_move(group);
        let to = back.or_else(|| self.best_candidate(group))?;
        let reason = format!("{lost} was lost: {} goes to {}", group.name, to.name);
        let cause = if back.is_some() {
            AssignmentCause::Back
        } else {
            AssignmentCause::Chosen
        };
        self.assign(draft, group, &to.name, cause, reason)
    }

    /// Plans for a group whose node was instructed to stop it. The stop may be in progress or
    /// complete.
    fn plan_released(&self, group: &Group, present: &Assignment) -> Option<Order> {
        let seen = self.seen.groups.get(&group.name);
        let stopped = seen.and_then(|seen| seen.stopped).is_some_and(|at| {
            at == present.at || !self.is_enabled(Guard::ReportNamesTheAssignment)
        });
        let answered = stopped
            || group.freed == Some(present.at) && self.seen.is_stuck(&group.name, &present.node)
            || self.has_certainly_stopped(group, present)
            || !self.is_enabled(Guard::ReleaseIsAnswered);
        if !answered {
            return None;
        }
        if let Some(order) = self.drop_outdated_copy(group) {
            return Some(order);
        }
        let stays = self.node_with_files(group);
        let disk_moves = self.moves_with_disk(group);
        let is_barred = self.waits_for_foreign_guest(group).is_some();
        let stays_failed = self.views.stays_failed(group) && group.target.is_none();
        if !self.should_run(group) || disk_moves || is_barred || stays_failed {
            return self.unassign(group, present);
        }
        if let Some(wait) = self.start_blocker(group) {
            // A stopped group keeps its node only for a short wait, and only if no other group
            // waits for it to leave.
            let gives_up_node = matches!(wait, Wait::Requirement(_))
                || self.has_reservation(&present.node, i16::MIN)
                || self.reason_to_leave(group, &present.node).is_some();
            return gives_up_node.then(|| self.unassign(group, present))?;
        }
        let from = present.node.as_str();
        let sent = group
            .target
            .as_deref()
            .and_then(|to| self.eligible_node(group, to));
        let home = stays
            .and_then(|node| self.eligible_for_return(group, &node.name))
            .or_else(|| self.node_before_move(group));
        // A group prefers its previous node if it was sent to a target or has failed on that
        // target. If the group must leave its node, it returns to that node only as a last resort.
        let prefers_home = group.target.is_some() || group.back.as_deref() != Some(from);
        let best = || self.best_candidate(group);
        let (to, cause) = if let Some(to) = sent {
            (to, AssignmentCause::Sent)
        } else if let Some(home) = home.filter(|_| prefers_home) {
            (home, AssignmentCause::Back)
        } else if let Some(to) = best() {
            (to, AssignmentCause::Chosen)
        } else if let Some(home) = home {
            (home, AssignmentCause::Back)
        } else {
            return self.unassign(group, present);
        };
        let draft = OrderBuilder::for_group(self, group, "placement");
        let reason = match cause {
            _ if to.name == from => format!("{} starts again on {from}", group.name),
            AssignmentCause::Back => format!("{} goes back from {from} to {}", group.name, to.name),
            AssignmentCause::Start | AssignmentCause::Sent | AssignmentCause::Chosen => {
                format!("{} goes from {from} to {}", group.name, to.name)
            }
        };
        self.assign(draft, group, &to.name, cause, reason)
    }

    /// Returns the node where the group ran before a planned move, if the group can return there.
    pub(super) fn node_before_move(&self, group: &Group) -> Option<&Node> {
        let home = group.back.as_deref();
        let home = home.filter(|_| self.is_enabled(Guard::PlannedMoveGoesBack));
        home.and_then(|home| self.eligible_for_return(group, home))
    }

    /// Plans for a group that is running or starting on a member.
    fn plan_running(&self, group: &Group, present: &Assignment) -> Option<Order> {
        let (name, from) = (&group.name, present.node.as_str());
        if !self.should_run(group) {
            let first = self.stop_blocker(group);
            let reason = format!("{name} is stopping on {from}");
            return first
                .is_none()
                .then(|| self.release(group, "placement", reason))?;
        }
        if let Some(migration) = &group.migration {
            let order = self.advance_migration(group, present, migration);
            // Nothing else may happen to the group until the migration switches it to the target.
            if order.is_some() || group.migration_copy_node().is_some() {
                return order;
            }
        }
        if self.views.stays_failed(group) && !self.is_online(group, present) {
            // What still runs of it, such as a file system, stays in place for the repair.
            let node = self.views.nodes.get(from)?;
            let reason = format!("{from} is leaving the cluster: {name} is released");
            return (node.leaving || node.evicted)
                .then(|| self.release(group, "placement", reason))?;
        }
        if let Some(needed) = self.reason_to_leave(group, from) {
            return self.leave_without(group, present, needed);
        }
        let seen = self.seen.groups.get(name);
        // A node starts nothing under an assignment from before a recovery, and reports a stop.
        if Some(present.at) <= self.views.cluster.recovered_from
            && seen.is_some_and(|seen| seen.stopped == Some(present.at))
            && !self.must_wait(group)
        {
            let draft = OrderBuilder::for_group(self, group, "placement");
            let reason = format!("{name} starts again on {from} after a recovery");
            return self.assign(draft, group, from, AssignmentCause::Start, reason);
        }
        let failure = seen.and_then(|seen| seen.failed.as_ref());
        let follows_disk = group.is_on_quorum_disk()
            && self.node_with_files(group).is_none()
            && self.is_enabled(Guard::GroupsFollowTheQuorumDisk);
        // A node that has lost the disk cannot run such a group, which is not the group's fault.
        let is_left_behind = follows_disk && from != self.seen.owner;
        let counts = |failure: &&ObservedFailure| {
            failure.assignment == present.at
                && !is_obsolete_failure(group, failure)
                && !is_left_behind
        };
        if let Some(failure) = failure.filter(counts) {
            return self.plan_failed(group, present, &failure.why);
        }
        if let Some(to) = &group.target {
            if self.is_target_preparing(group, to) {
                return None;
            }
            return self.plan_requested_move(group, present, to);
        }
        let node = self.views.nodes.get(from)?;
        if group.bound_node().is_some() && self.views.is_drained(group) {
            // `plan_instance` releases it after the groups that need it.
            return None;
        }
        let has_lost_disk = || self.data_disk_obstacle(group, node).is_some();
        let elsewhere = || {
            if has_lost_disk() {
                self.best_other_node(group, from)
            } else {
                self.best_untried_node(group, Some(from))
            }
        };
        let disk_moves = is_left_behind || follows_disk && self.hand_over_target().is_some();
        let stops_for_roll = node.is_rolling() && self.stops_for_roll(group);
        let why = if disk_moves {
            "the quorum disk is moving to another node".to_owned()
        } else if node.leaving {
            format!("{from} is leaving the cluster")
        } else if node.evicted {
            format!("{from} was evicted")
        } else if let Some(why) = self.obstacle(group, node)
            && !(why == Obstacle::Paused && node.keeps && self.is_enabled(Guard::PauseMayKeep))
            && !self.tolerates(group, &why)
            && !self.waits_for_better_instance(group, from, &why)
            && (stops_for_roll
                || elsewhere().is_some()
                || !self.is_enabled(Guard::PauseStopsNothing))
        {
            format!("{from} {why}")
        } else {
            return self
                .clear_fixed_failures(group, present)
                .or_else(|| self.complete_move(group, present))
                .or_else(|| self.forget_what_was_left(group))
                .or_else(|| self.end_retries(group, present))
                .or_else(|| self.clear_standby_failures(group, present))
                .or_else(|| self.plan_move_to_leader(group, present))
                .or_else(|| self.return_after_roll(group, present))
                .or_else(|| self.fail_back(group, present))
                .or_else(|| self.plan_dependent_restart(group, present));
        };
        // A migration would wait for the writes that a lost disk blocks.
        let may_migrate = !node.evicted && !has_lost_disk();
        if group.live_guest().is_some() && may_migrate {
            if let Some(to) = self.migration_target(group) {
                let order = self.start_migration(group, present, &to.name)?;
                return Some(self.count_move_for_reach(group, node, order));
            }
            // A guest is stopped only if its node is leaving, or the operator has accepted that.
            if !node.leaving && !stops_for_roll {
                return self.complete_move(group, present);
            }
        }
        let order = self.release(group, "placement", format!("{why}: {name} is released"))?;
        Some(self.count_move_for_reach(group, node, order))
    }

    /// Clears the state of a move once the group is stable on its new node. Until then, the group
    /// can still move back.
    fn complete_move(&self, group: &Group, present: &Assignment) -> Option<Order> {
        // Fast path: in a large cluster, almost no group has a move to complete.
        let has_move_state =
            group.failed.is_some() || group.back.is_some() || group.displaced.is_some();
        if !has_move_state || !self.is_online(group, present) {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.clear(&["failed"]);
        let node = present.node.as_str();
        let seen = self.seen.groups.get(&group.name);
        if seen.is_some_and(|seen| seen.online_for >= STABLE_AFTER) {
            draft.clear(&["back"]);
            let home = group.displaced.as_deref() == Some(node);
            if home || group.first_choices().any(|best| best == node) {
                draft.clear(&["displaced"]);
            }
        }
        draft.build_order(format!("{} is online on {node}", group.name))
    }

    /// Instructs the group's node to stop the group. The group stays assigned until the node
    /// confirms the stop.
    pub(super) fn release(
        &self,
        group: &Group,
        who: &'static str,
        reason: String,
    ) -> Option<Order> {
        let mut draft = OrderBuilder::for_group(self, group, who);
        draft.set("released", true);
        if self.flees_defect(group) {
            self.mark_failover(&mut draft, group);
        }
        if let Some(present) = &group.assignment {
            draft.set("back", present.node.as_str());
        }
        draft.build_order(reason)
    }

    /// Removes the group's assignment.
    fn unassign(&self, group: &Group, present: &Assignment) -> Option<Order> {
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.set("last", present.node.as_str());
        self.note_what_is_left(&mut draft, group);
        draft.clear(&[
            "node",
            "assigned",
            "released",
            "target",
            "back",
            "freed",
            "waits",
            "fails_over",
        ]);
        draft.clear(Group::MIGRATION_KEYS);
        draft.build_order(format!("{} has stopped on {}", group.name, present.node))
    }

    pub(super) fn assign(
        &self,
        mut draft: OrderBuilder<'_>,
        group: &Group,
        to: &str,
        cause: AssignmentCause,
        reason: String,
    ) -> Option<Order> {
        self.write_assignment(&mut draft, group, to, cause);
        draft.clear(Group::MIGRATION_KEYS);
        draft.clear(&["continues", "continues_in", "started", "restart_with_since"]);
        draft.build_order(with_files_note(reason, group, to))
    }

    /// Writes the new assignment.
    pub(super) fn write_assignment(
        &self,
        draft: &mut OrderBuilder<'_>,
        group: &Group,
        to: &str,
        cause: AssignmentCause,
    ) {
        draft.set("node", to);
        draft.set("assigned", self.next.to_string());
        self.write_fencing_wait(draft, group, to);
        self.write_roll_home(draft, group, to, cause);
        self.copy_resources(draft, group);
        draft.clear(&["released", "target", "last", "freed", "failed", "mended"]);
        draft.clear(&["awaits", "displaced_by", "fails_over"]);
        if group.latest_node() != Some(to) {
            draft.clear(LEFT_ON_LAST_KEYS);
        }
        abandon_files(draft, group, to);
        // Keep `back` only while the group is moving away from the node that `back` names.
        if group.back.as_deref() != group.node() || group.node() == Some(to) {
            draft.clear(&["back"]);
        }
        let left = group.node().filter(|_| cause == AssignmentCause::Chosen);
        let left = left.filter(|left| !group.away_from.iter().any(|one| one == left));
        let away = group.away_from.iter().map(String::as_str).chain(left);
        let away: Vec<String> = away.filter(|from| *from != to).map(str::to_owned).collect();
        if away.is_empty() {
            draft.clear(&["away_from"]);
        } else {
            draft.set("away_from", away);
        }
        let home = match cause {
            AssignmentCause::Start if group.first_choices().any(|best| best == to) => None,
            AssignmentCause::Start => group.first_choices().next(),
            AssignmentCause::Chosen => group.node(),
            AssignmentCause::Sent | AssignmentCause::Back => None,
        };
        if let Some(home) = home.filter(|home| *home != to && group.displaced.is_none()) {
            draft.set("displaced", home);
        }
    }
}
