//! Selects the groups that the next round of a forecast examines.
//!
//! A chain of groups that need each other starts one link in each round. Examining all of them each
//! time would take quadratic time, so a group that is *idle* is skipped until something wakes it.
//!
//! Invariant: a round has no orders only if it has examined every group in the scope.

use super::agenda::{Scope, is_disturbed};
use super::board::Board;
use super::{Clock, Facts, Guards, Order};
use crate::database::Database;
use crate::ids::Position;
use crate::views::{Group, ReferenceTarget, Views};
use std::collections::BTreeSet;

/// The groups of a scope, divided into those that may get an order and those that are idle.
pub(super) struct Frontier<'a> {
    scope: Scope<'a>,
    active: BTreeSet<String>,
    idle: BTreeSet<String>,
    /// The nodes from which groups at rest may have to leave.
    disturbed: BTreeSet<String>,
}

impl<'a> Frontier<'a> {
    pub(super) fn new(scope: Scope<'a>, views: &Views) -> Self {
        Self {
            scope,
            active: scope.groups(views).map(|one| one.name.clone()).collect(),
            idle: BTreeSet::new(),
            disturbed: BTreeSet::new(),
        }
    }

    /// Returns the groups that are not idle, by name.
    pub(super) fn groups<'v>(&self, views: &'v Views) -> impl Iterator<Item = &'v Group> {
        self.active.iter().filter_map(|name| views.groups.get(name))
    }

    /// Runs one planning round and returns its decisions.
    pub(super) fn run_round(
        &mut self,
        database: &Database,
        seen: &Facts,
        next: Position,
        clock: Clock,
    ) -> Vec<Order> {
        loop {
            let groups = Vec::from_iter(self.groups(database.views()));
            let orders = Board::new(database, seen, next, clock, Guards::ALL_ON)
                .with_scope(Scope::Agenda(&groups))
                .run_round(usize::MAX);
            if !orders.is_empty() || self.idle.is_empty() {
                return orders;
            }
            self.active.append(&mut self.idle);
        }
    }

    /// Wakes the groups that `orders` may affect. `views` must include their effects.
    pub(super) fn wake_after(&mut self, orders: &[Order], views: &Views) {
        for order in orders {
            let name = order.about.below("groups");
            let Some(group) = name.and_then(|name| views.groups.get(name)) else {
                *self = Self::new(self.scope, views);
                return;
            };
            let target = ReferenceTarget::After(group.configured_name().to_owned());
            for successor in views.index.referrers(&target) {
                self.active.extend(self.idle.take(successor));
            }
        }
    }

    /// Skips the groups that are idle on `board`, unless they have just got one of the `orders`.
    pub(super) fn drop_idle(&mut self, orders: &[Order], board: &Board<'_>) {
        let views = board.views;
        let nodes = views.nodes_with_groups();
        let disturbed = nodes.filter(|node| is_disturbed(views, board.seen, node));
        let disturbed: BTreeSet<String> = disturbed.cloned().collect();
        if !disturbed.is_subset(&self.disturbed) {
            self.active.append(&mut self.idle);
        }
        let ordered = orders
            .iter()
            .filter_map(|order| order.about.below("groups"));
        let ordered = BTreeSet::from_iter(ordered);
        let is_idle = |name: &String| {
            let group = views.groups.get(name);
            !ordered.contains(name.as_str())
                && group.is_some_and(|group| is_idle(board, group, &disturbed))
        };
        self.idle.extend(self.active.extract_if(.., is_idle));
        self.disturbed = disturbed;
    }
}

/// Returns whether the group gets no order until its node is disturbed, or until a group that it
/// needs gets an order.
fn is_idle(board: &Board<'_>, group: &Group, disturbed: &BTreeSet<String>) -> bool {
    let Some(present) = &group.assignment else {
        let only_waits = group.instances.is_none()
            && !group.deleting
            && group.awaits.is_none()
            && !board.views.priorities.outranks_any(group);
        return group.is_at_rest() || only_waits && board.lacks_requirement(group);
    };
    let report = board.seen.groups.get(&group.name);
    group.is_at_rest()
        && group.left_for.is_none()
        && !disturbed.contains(&present.node)
        && board.is_online(group, present)
        && report.is_some_and(|report| report.failed.is_none() && report.unable.is_empty())
}
