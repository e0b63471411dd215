//! The records of a live migration: see [`crate::migration`] for its stages.

use super::Order;
use super::board::{Board, OrderBuilder, TIMESTAMPS_MAX};
use super::group::AssignmentCause;
use crate::migration::{Migration, ObservedStep, Stage, Step, Verdict};
use crate::views::{Assignment, Failure, Group, Node, one_line};
use std::time::Duration;

/// Maximum number of concurrent migrations per node. The migrations share the node's network.
const MIGRATIONS_PER_NODE_MAX: usize = 2;
/// Timeout for the pre-migration checks. If it expires, the planner abandons the migration.
const CHECKS_TIMEOUT: Duration = Duration::from_mins(2);
/// How long the cluster avoids a target after a failed migration. An operator may still choose it.
const FAILED_TARGET_BACKOFF: Duration = Duration::from_mins(10);

impl OrderBuilder<'_> {
    /// Moves the group to node `to`: by live migration if its guest supports that, and otherwise by
    /// stopping and starting it.
    pub(super) fn move_group_to(&mut self, group: &Group, present: &Assignment, to: &str) {
        let stops = group.live_guest().is_none();
        if stops {
            self.set("released", true);
        }
        self.set("target", to);
        if stops {
            self.set("back", present.node.as_str());
        }
    }
}

impl<'a> Board<'a> {
    /// Returns whether a migration of `group` to `node` has failed recently.
    pub(super) fn migration_failed_recently(&self, group: &Group, node: &Node) -> bool {
        let mut there = group.stayed.iter().filter(|one| one.node == node.name);
        there.any(|one| self.is_recent(one.at_ms, FAILED_TARGET_BACKOFF))
    }

    /// Returns the best migration target for the group's guest.
    pub(super) fn migration_target(&self, group: &Group) -> Option<&'a Node> {
        group.live_guest()?;
        self.ranked_candidates(group).into_iter().find(|node| {
            let is_bad =
                self.has_failed_on(group, node) || self.migration_failed_recently(group, node);
            group.node() != Some(&node.name) && !is_bad
        })
    }

    /// Starts a migration once the guest is online and both nodes are below their migration limit.
    pub(super) fn start_migration(
        &self,
        group: &Group,
        present: &Assignment,
        to: &str,
    ) -> Option<Order> {
        let (name, from) = (&group.name, present.node.as_str());
        let is_busy = |node: &str| self.load(node).migrations >= MIGRATIONS_PER_NODE_MAX;
        if group.migration.is_some() || !self.is_online(group, present) {
            return None;
        }
        if is_busy(from) || is_busy(to) {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "migration");
        draft.set("migration", self.next.to_string());
        draft.set("migration_of", present.at.to_string());
        draft.set("migration_to", to);
        draft.clear(&["awaits"]);
        draft.set("migration_stage", Stage::Check.word());
        let now = i64::try_from(self.clock.wall_ms).unwrap_or(i64::MAX);
        draft.set("migration_ms", now);
        draft.build_order(format!(
            "preparing the live migration of {name} from {from} to {to}"
        ))
    }

    /// Plans a requested move to node `to` for a group that has not been released.
    pub(super) fn plan_requested_move(
        &self,
        group: &Group,
        present: &Assignment,
        to: &str,
    ) -> Option<Order> {
        if group.live_guest().is_none() {
            let (name, from) = (&group.name, &present.node);
            if let Some(why) = self.target_obstacle(group, to) {
                let mut draft = OrderBuilder::for_group(self, group, "placement");
                draft.clear(&["target"]);
                return draft.build_order(format!("{name} stays on {from}: {why}"));
            }
            let reason = format!("{name} is stopping on {from} to move to {to}");
            return self.release(group, "placement", reason);
        }
        match self.target_obstacle(group, to) {
            Some(why) if group.migration.is_none() => {
                self.abandon_migration(group, present, to, &why)
            }
            Some(_) | None => self.start_migration(group, present, to),
        }
    }

    fn target_obstacle(&self, group: &Group, to: &str) -> Option<String> {
        let Some(node) = self.views.nodes.get(to) else {
            return Some(format!("node {to} does not exist"));
        };
        self.obstacle(group, node).map(|why| format!("{to} {why}"))
    }

    fn verdict(
        &self,
        group: &Group,
        migration: &Migration,
        step: Step,
    ) -> Option<&'a ObservedStep> {
        let mut steps = self.seen.groups.get(&group.name)?.steps.iter();
        steps.find(|seen| seen.migration == migration.since && seen.step == step)
    }

    /// Returns the next record of this migration, if one is due. The group's current node must be a
    /// member.
    pub(super) fn advance_migration(
        &self,
        group: &Group,
        present: &Assignment,
        migration: &Migration,
    ) -> Option<Order> {
        let to = migration.to.as_str();
        match migration.stage {
            Stage::Check | Stage::Quiet => self.prepare_migration(group, present, migration),
            Stage::Copy | Stage::Cancel => self.resolve_migration(group, present, migration),
            Stage::Resume => {
                self.verdict(group, migration, Step::Resume)?;
                let why = group.stayed_why.as_deref().unwrap_or("the copy failed");
                self.abandon_migration(group, present, to, why)
            }
            Stage::Switched => {
                let failed = self.seen.groups.get(&group.name)?.failed.as_ref();
                let has_failed = failed.is_some_and(|failed| failed.assignment == present.at);
                // The guest can move straight back once the source has ended its run. That wait
                // ends with `back`, when the guest has stayed online.
                let mut source = group.back.iter();
                let awaits_source = source.any(|node| self.seen.is_stuck(&group.name, node));
                if (awaits_source || !self.is_online(group, present)) && !has_failed {
                    return None;
                }
                let mut draft = OrderBuilder::for_group(self, group, "migration");
                draft.clear(Group::MIGRATION_KEYS);
                draft.build_order(format!(
                    "the migration of {} to {to} has finished",
                    group.name
                ))
            }
        }
    }

    /// Plans the stages before the guest is copied. The source has not started sending, so the
    /// migration can end without a result from the source.
    fn prepare_migration(
        &self,
        group: &Group,
        present: &Assignment,
        migration: &Migration,
    ) -> Option<Order> {
        let (name, to) = (&group.name, migration.to.as_str());
        // A new owner may not have received a heartbeat from a healthy target yet.
        let is_known = self.seen.is_member(to) || self.seen.is_certainly_stopped(to);
        if let Some(why) = self.target_obstacle(group, to).filter(|_| is_known) {
            return self.abandon_migration(group, present, to, &why);
        }
        let source = self.verdict(group, migration, migration.stage.steps()[0]);
        let target = self.verdict(group, migration, Step::Receive);
        for (node, seen) in [(to, target), (&present.node, source)] {
            if let Some(Verdict::Refused(why)) = seen.map(|seen| &seen.verdict) {
                return self.abandon_migration(
                    group,
                    present,
                    to,
                    &format!("{why} (checked on {node})"),
                );
            }
        }
        let is_checking = migration.stage == Stage::Check;
        let is_ready = |seen: &&ObservedStep| seen.verdict == Verdict::Ready;
        let Some((source, _)) = source.filter(is_ready).zip(target.filter(is_ready)) else {
            let is_late = is_checking && !self.is_recent(migration.at_ms, CHECKS_TIMEOUT);
            let why = "the pre-migration checks timed out";
            return is_late.then(|| self.abandon_migration(group, present, to, why))?;
        };
        let has_others = group.resources.values().filter(|one| one.wanted).count() > 1;
        let (stage, reason) = if source.is_alone && !(is_checking && has_others) {
            (Stage::Copy, format!("{name} is being copied to {to}"))
        } else {
            let reason =
                format!("stopping the other resources of {name} until its guest has moved");
            (Stage::Quiet, reason)
        };
        let mut draft = OrderBuilder::for_group(self, group, "migration");
        draft.set("migration_stage", stage.word());
        draft.build_order(reason)
    }

    /// Plans the stages in which the source may have started sending the guest. If the target is
    /// lost, the planner only asks the source to abort, because the guest may already have left the
    /// source.
    fn resolve_migration(
        &self,
        group: &Group,
        present: &Assignment,
        migration: &Migration,
    ) -> Option<Order> {
        let (name, from, to) = (&group.name, &present.node, migration.to.as_str());
        let mut draft = OrderBuilder::for_group(self, group, "migration");
        let Some(seen) = self.verdict(group, migration, Step::Send) else {
            let node = self.views.nodes.get(to);
            if !self.seen.is_certainly_stopped(to)
                && node.is_some_and(|node| !node.leaving && !node.evicted)
            {
                return None;
            }
            draft.set("migration_stage", Stage::Cancel.word());
            return draft.build_order(format!(
                "{to} is unavailable; aborting the migration of {name}"
            ));
        };
        match &seen.verdict {
            Verdict::Left => self.switch_to_target(group, present, migration),
            Verdict::Stands(why) => {
                draft.set("migration_stage", Stage::Resume.word());
                draft.set("stayed_why", one_line(why).as_str());
                draft.build_order(format!("{name} stays on {from} and is resuming there"))
            }
            Verdict::Runs(why) | Verdict::Refused(why) => {
                self.abandon_migration(group, present, to, why)
            }
            Verdict::Lost => {
                self.abandon_migration(group, present, to, "the guest exited during the migration")
            }
            Verdict::Ready => None,
        }
    }

    /// Assigns the group to the target. This is the point of no return.
    fn switch_to_target(
        &self,
        group: &Group,
        present: &Assignment,
        migration: &Migration,
    ) -> Option<Order> {
        let (name, from, to) = (&group.name, present.node.as_str(), migration.to.as_str());
        let cause = if group.target.is_some() {
            AssignmentCause::Sent
        } else {
            AssignmentCause::Chosen
        };
        let mut draft = OrderBuilder::for_group(self, group, "migration");
        self.write_assignment(&mut draft, group, to, cause);
        draft.set("back", from);
        draft.set("started", group.started.unwrap_or(present.at).to_string());
        draft.set("migration_of", self.next.to_string());
        draft.set("migration_stage", Stage::Switched.word());
        draft.set("continues", migration.since.to_string());
        draft.set("continues_in", self.next.to_string());
        draft.clear(&["stayed_why"]);
        draft.build_order(format!("{name} has left {from}, and continues on {to}"))
    }

    fn abandon_migration(
        &self,
        group: &Group,
        present: &Assignment,
        to: &str,
        why: &str,
    ) -> Option<Order> {
        let why = one_line(why);
        let now = Failure {
            at_ms: self.clock.wall_ms,
            node: to.to_owned(),
        };
        let others = group.stayed.iter().filter(|one| one.node != to);
        let others = others.filter(|one| self.is_recent(one.at_ms, FAILED_TARGET_BACKOFF));
        let all = others.take(TIMESTAMPS_MAX).chain([&now]);
        let mut draft = OrderBuilder::for_group(self, group, "migration");
        draft.clear(Group::MIGRATION_KEYS);
        draft.clear(&["target"]);
        draft.set("stayed", all.map(ToString::to_string).collect::<Vec<_>>());
        draft.set("stayed_why", why.as_str());
        draft.build_order(format!("{} stays on {}: {why}", group.name, present.node))
    }

    /// Returns whether the group's guest is migrating or waiting to migrate.
    pub(super) fn has_pending_migration(&self, group: &Group) -> bool {
        let node = group.node().and_then(|node| self.views.nodes.get(node));
        let is_drained = node.is_some_and(|node| node.leaving || node.is_draining());
        let is_sent =
            group.target.is_some() || is_drained && self.migration_target(group).is_some();
        group.migration_copy_node().is_some() || is_sent && !group.held && group.failed.is_none()
    }
}
