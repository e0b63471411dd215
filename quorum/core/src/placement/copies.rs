//! A replicated group runs only on nodes whose copy of its data is recorded as current.

use super::board::{Board, OrderBuilder};
use super::group::STABLE_AFTER;
use super::{Obstacle, Order, Wait};
use crate::views::{Assignment, Failure, Group};

impl Board<'_> {
    /// Returns why the node's copy cannot be used. Before its first start a group may go anywhere.
    pub(super) fn copy_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        match &group.copies {
            Some(record) if record.predates_log_recovery(&self.views.cluster) => {
                Some(Obstacle::DoubtedCopy)
            }
            Some(record) if !record.is_current_on(node) => Some(Obstacle::StaleCopy),
            Some(_) | None => self.standby_obstacle(group, node),
        }
    }

    /// Requires a group that serves readers to run on a node with a current standby. If there is no
    /// standby, the group must run on the primary's node.
    fn standby_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        let leader = self.views.groups.get(group.standby_of.as_ref()?)?;
        let record = leader.copies.as_ref()?;
        let is_standby = |name: &str| {
            let is_active = self
                .views
                .nodes
                .get(name)
                .is_some_and(|one| !one.is_withdrawn());
            let is_allowed = group.only.is_empty() || group.only.iter().any(|one| one == name);
            let report = self.seen.groups.get(&group.name);
            let is_able = report.is_none_or(|report| !report.unable.contains_key(name));
            is_able
                && leader.node() != Some(name)
                && self.seen.is_member(name)
                && is_active
                && is_allowed
        };
        let has_standby = record.current.iter().any(|name| is_standby(name));
        let primary = leader.node().filter(|name| self.seen.is_member(name));
        let is_fallback = !has_standby && primary.is_none_or(|name| name == node);
        let fits = record.is_current_on(node) && (is_standby(node) || is_fallback);
        (!fits).then(|| Obstacle::NoStandby(leader.name.clone()))
    }

    /// Clears the failures recorded for a node once its copy is current again and the primary is
    /// stable. A start often fails only because the copy was unsuitable. That failure must not
    /// prevent a later takeover.
    pub(super) fn clear_standby_failures(
        &self,
        group: &Group,
        present: &Assignment,
    ) -> Option<Order> {
        let record = group.copies.as_ref().filter(|one| !one.marks.is_empty())?;
        let is_void = |one: &&Failure| one.node != present.node && record.is_current_on(&one.node);
        let (void, kept): (Vec<_>, Vec<_>) = group.failures.iter().partition(is_void);
        let node = &void.first()?.node;
        let seen = self.seen.groups.get(&group.name)?;
        if seen.online != Some(present.at) || seen.online_for < STABLE_AFTER {
            return None;
        }
        let mut draft = OrderBuilder::for_group(self, group, "placement");
        match kept.is_empty() {
            true => draft.clear(&["failures"]),
            false => draft.set(
                "failures",
                Vec::from_iter(kept.iter().map(ToString::to_string)),
            ),
        }
        draft.build_order(format!(
            "{node} has a current copy of {} and can run the group again",
            group.name
        ))
    }

    /// If no node with a current copy is online, returns a wait condition that lists those nodes.
    pub(super) fn waits_for_copy(&self, group: &Group) -> Option<Wait> {
        let record = group.copies.as_ref()?;
        if record.predates_log_recovery(&self.views.cluster) {
            return Some(Wait::Copy(Vec::new()));
        }
        let is_online = record.current.iter().any(|node| self.seen.is_member(node));
        (!is_online).then(|| Wait::Copy(record.current.clone()))
    }
}
