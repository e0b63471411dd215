//! The order between groups: what a group waits for before it starts or stops, and when it follows
//! a group that it needs.
//!
//! A missing report never counts as "offline". Starting a group takes a report that its
//! requirements are online, and stopping one takes a log entry. A new owner, which has no reports
//! yet, therefore does neither.

use super::board::{Board, OrderBuilder};
use super::group::STABLE_AFTER;
use super::{Guard, Obstacle, Order, Wait};
use crate::views::{Assignment, Group, Node};
use std::time::Duration;

/// Maximum number of offline groups that are examined to predict whether one group will start. A
/// group with more offline requirements is not expected soon.
const LOOKAHEAD_MAX: usize = 64;

impl<'a> Board<'a> {
    /// Returns the group that must come online before `group` starts.
    pub(super) fn waits_for_group(&self, group: &Group) -> Option<Wait> {
        let mut expected = None;
        for name in group.requirements().filter(|name| !self.is_available(name)) {
            if !self.is_coming_online(self.views.members_of(name)) {
                return Some(Wait::Requirement(name.clone()));
            }
            expected = expected.or(Some(name));
        }
        let is_awaited = |name: &&String| {
            self.is_enabled(Guard::StartsAfter)
                && !self.is_available(name)
                && self.is_coming_online(self.views.members_of(name))
        };
        expected
            .or_else(|| group.after.iter().find(is_awaited))
            .map(|name| Wait::Group(name.clone()))
            .or_else(|| self.waits_for_local_instance(group))
    }

    /// Returns whether a group that this one needs is not serving.
    pub(super) fn lacks_requirement(&self, group: &Group) -> bool {
        group.requirements().any(|name| !self.is_available(name))
    }

    /// Returns the instance that must come online on the node where the group is meant to start.
    fn waits_for_local_instance(&self, group: &Group) -> Option<Wait> {
        if let Some(node) = self.active_node(group) {
            return self.missing_instance(group, node).cloned().map(Wait::Group);
        }
        let preferred = group.prefer.first().filter(|_| group.assignment.is_none());
        let intended = group.target.as_ref().or(preferred).map(String::as_str);
        let instance = self.starting_instance(group, group.bound_node().or(intended)?)?;
        Some(Wait::Group(instance.name.clone()))
    }

    /// Returns the group's node, if that is a member and has not been told to stop the group.
    pub(super) fn active_node<'g>(&self, group: &'g Group) -> Option<&'g str> {
        group
            .node()
            .filter(|node| !group.is_released() && self.seen.is_member(node))
    }

    /// Returns whether the group is online, and is meant to stay so.
    pub(super) fn is_serving(&self, group: &Group) -> bool {
        let is_online = |present| self.is_online(group, present);
        self.should_run(group)
            && self.active_node(group).is_some()
            && group.assignment.as_ref().is_some_and(is_online)
    }

    /// Returns whether the named group, or one of its instances, is serving.
    pub(super) fn is_available(&self, name: &str) -> bool {
        self.views.members_of(name).any(|one| self.is_serving(one))
    }

    /// Returns whether one of `members`, which share their settings, is expected to be online soon.
    /// Everything that it needs, directly or not, must be online or able to start.
    fn is_coming_online(&self, members: impl IntoIterator<Item = &'a Group>) -> bool {
        let Some(first) = members.into_iter().find(|one| self.can_start(one)) else {
            return false;
        };
        let (mut open, mut visited) = (vec![first], Vec::new());
        while let Some(group) = open.pop() {
            for name in group.requirements() {
                if visited.contains(&name) || self.is_available(name) {
                    continue;
                }
                visited.push(name);
                match self.views.members_of(name).find(|one| self.can_start(one)) {
                    Some(next) if visited.len() <= LOOKAHEAD_MAX => open.push(next),
                    Some(_) | None => return false,
                }
            }
        }
        true
    }

    /// Returns whether the group is not online yet, and at most other groups keep it from starting.
    fn can_start(&self, group: &Group) -> bool {
        let is_barred = self.waits_for_foreign_guest(group).is_some();
        if !self.should_run(group) || group.failed.is_some() || group.held || is_barred {
            return false;
        }
        match &group.assignment {
            Some(present) if self.active_node(group).is_some() => {
                let seen = self.seen.groups.get(&group.name);
                let failed = seen.and_then(|seen| seen.failed.as_ref());
                let failed = failed.is_some_and(|failed| failed.assignment == present.at);
                !failed && !self.is_online(group, present)
            }
            Some(_) | None => {
                let is_possible = |node| {
                    matches!(
                        self.obstacle(group, node),
                        None | Some(Obstacle::InstanceNotOnline(_))
                    )
                };
                self.is_assigned_in_round(group)
                    || self.reserved_node(group).is_some()
                    || self.views.nodes.values().any(is_possible)
                    || !self.ranked_candidates(group).is_empty()
            }
        }
    }

    /// Returns an entry of `needs_here` whose instance on `node` is not serving.
    pub(super) fn missing_instance<'g>(&self, group: &'g Group, node: &str) -> Option<&'g String> {
        group.needs_here.iter().find(|name| {
            let instance = self.views.instance_on(name, node);
            !instance.is_some_and(|one| self.is_serving(one))
        })
    }

    /// Returns an instance that the group needs on `node`, and that is expected to be online soon.
    pub(super) fn starting_instance(&self, group: &Group, node: &str) -> Option<&'a Group> {
        let names = group.needs_here.iter();
        let mut instances = names.filter_map(|name| self.views.instance_on(name, node));
        instances.find(|instance| self.is_coming_online([*instance]))
    }

    /// Returns an obstacle if the log shows that a requirement would be missing on `node`. A
    /// running group thus stays where it is while it could not start again.
    pub(super) fn requirement_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        if let Some(name) = self.views.lost_local_requirement(group, node) {
            return Some(Obstacle::InstanceDown(name.clone()));
        }
        let down = self
            .views
            .down_requirement(group, |node| self.seen.is_member(node))?;
        (self.active_node(group)? != node).then(|| Obstacle::RequirementDown(down.clone()))
    }

    /// Returns an obstacle until the instances that the group needs on `node` are reported online.
    /// The node that runs the group is exempt.
    pub(super) fn readiness_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        let name = self.missing_instance(group, node)?;
        (self.active_node(group) != Some(node)).then(|| Obstacle::InstanceNotOnline(name.clone()))
    }

    /// Returns whether the instances that the group needs on `node` have no failing check, and have
    /// been online for `span`.
    pub(super) fn has_steady_instances(&self, group: &Group, node: &Node, span: Duration) -> bool {
        let names = group.needs_here.iter();
        let mut instances = names.filter_map(|name| self.views.instance_on(name, &node.name));
        let is_steady = |one: &Group| {
            let report = self.seen.groups.get(&one.name);
            report.is_some_and(|report| report.online_for >= span)
                && !self.seen.is_failing(&one.name, &node.name)
        };
        instances.all(is_steady)
    }

    /// Returns whether an instance that the group needs on `node` may be about to fail. A group
    /// that is costly to move also distrusts one that has only just started.
    pub(super) fn has_doubtful_instance(&self, group: &Group, node: &Node) -> bool {
        if group.needs_here.is_empty() {
            return false;
        }
        let span = group.has_state().then_some(STABLE_AFTER);
        !self.has_steady_instances(group, node, span.unwrap_or_default())
    }

    /// Returns whether the group stays with the failed instance on its node, because the others
    /// seem to have the same trouble, or because its failover is turned off.
    pub(super) fn waits_for_better_instance(
        &self,
        group: &Group,
        node: &str,
        obstacle: &Obstacle,
    ) -> bool {
        let is_doubtful = |best| self.has_doubtful_instance(group, best);
        let best = || self.best_untried_node(group, Some(node));
        matches!(obstacle, Obstacle::Unable(_))
            && self.missing_instance(group, node).is_some()
            && (group.moves_max == 0 || best().is_some_and(is_doubtful))
    }

    /// Returns an entry of `needs_here` for lack of which the group must leave its node.
    pub(super) fn reason_to_leave<'g>(&self, group: &'g Group, node: &str) -> Option<&'g String> {
        let never_starts = |name: &&String| {
            let instance = self.views.instance_on(name, node);
            instance.is_some_and(|one| one.assignment.is_none() && !self.is_coming_online([one]))
        };
        let lost = self.views.lost_local_requirement(group, node);
        lost.or_else(|| group.needs_here.iter().find(never_starts))
    }

    /// Moves the group off a node that lacks the instance `needed`, even if no node can take it.
    pub(super) fn leave_without(
        &self,
        group: &Group,
        present: &Assignment,
        needed: &str,
    ) -> Option<Order> {
        if let Some(to) = self
            .migration_target(group)
            .filter(|_| self.is_online(group, present))
        {
            return self.start_migration(group, present, &to.name);
        }
        let (name, node) = (&group.name, &present.node);
        let reason = format!("{needed} is not available on {node}: {name} is released");
        self.release(group, "placement", reason)
    }

    /// Returns a group that must stop before `group` does.
    pub(super) fn stop_blocker(&self, group: &Group) -> Option<&'a Group> {
        let mut others = self.views.stopping_before(group).into_iter();
        others
            .find(|other| other.node().is_some_and(|node| self.seen.is_member(node)))
            .filter(|_| self.is_enabled(Guard::StopsBefore))
    }

    /// Restarts the group on its node once a group in `restart_with` is online after a new start.
    pub(super) fn plan_dependent_restart(
        &self,
        group: &Group,
        present: &Assignment,
    ) -> Option<Order> {
        let cause = self.views.restart_cause(group)?;
        // A requirement that is about to restart goes first, so that this group restarts only once.
        let mut required = group
            .requirements()
            .filter_map(|name| self.views.groups.get(name));
        let is_early = required.any(|one| !one.held && self.views.restart_cause(one).is_some());
        if is_early || group.migration.is_some() || self.must_wait(group) {
            return None;
        }
        let node = present.node.as_str();
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        draft.set("released", true);
        draft.set("target", node);
        draft.set("back", node);
        draft.build_order(format!(
            "{} has started again: {} restarts on {node}",
            cause.name, group.name
        ))
    }
}
