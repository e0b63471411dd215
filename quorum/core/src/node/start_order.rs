//! Enforces the order between groups when a node boots with assignments.
//!
//! The planner checks the order when it assigns a group, but assignments outlive a power cut. When
//! a node gets its first lease, it therefore holds back the groups already assigned to it. It
//! starts each group once the planner's rule allows that. A group that is already running is not
//! affected.
//!
//! The same applies to a group that is migrating to this node at that time. The planner has checked
//! its order before the boot, and must assign the group once the guest has left its source. If only
//! the service has restarted, the guest's copy has survived, and must be resumed without a wait.

use super::{Node, Now};
use crate::Instant;
use crate::views::{Group, Subset};
use crate::{migration, placement};
use std::collections::BTreeSet;

/// When the groups' start order was last checked, or `None` before the first lease.
pub(super) type CheckedAt = Option<Instant>;

impl Node {
    /// Updates the list of groups that must wait for another group to start. Call this before the
    /// runner gets a lease that allows starting groups.
    pub(super) fn check_start_order(&mut self, now: Now) {
        let views = &self.views.views;
        let mut groups: BTreeSet<String> = match self.order_checked_at {
            None if self.membership.lease().acts(now.at) => {
                let me = self.name_of(self.me);
                let own = me.into_iter().flat_map(|me| views.groups_on(me));
                let watched = views.groups_in(Subset::Watched);
                let own = own.chain(watched.filter(|one| self.is_migrating_here(one)));
                let own = own.filter(|one| one.predecessors().next().is_some());
                own.map(|group| group.name.clone()).collect()
            }
            Some(at)
                if !self.runner.held_back_groups().is_empty()
                    && now.at >= at + self.full_pass_interval() =>
            {
                self.runner.held_back_groups().clone()
            }
            Some(_) | None => return,
        };
        self.order_checked_at = Some(now.at);
        groups.retain(|name| !self.runner.has_adopted(&migration::target_side(name)));
        let is_arriving = |name: &String| {
            let group = views.groups.get(name);
            group.is_some_and(|group| self.is_migrating_here(group))
        };
        let (mut waiting, groups): (BTreeSet<String>, BTreeSet<String>) =
            groups.into_iter().partition(is_arriving);
        let needed = placement::needed_for(views, groups.iter().map(String::as_str));
        let seen = self.planner_input_for(now.at, Some(&needed));
        let database = self.replica().database();
        let blocked = placement::blocked_by_start_order(database, &seen, now.clock, groups);
        waiting.extend(blocked);
        self.runner.set_held_back_groups(now.at, waiting);
    }

    fn is_migrating_here(&self, group: &Group) -> bool {
        let target = group.migration_copy_node();
        target.is_some_and(|node| Some(node) == self.name_of(self.me))
    }
}
