//! Prevents a guest from starting here if an instance that the cluster does not control is running
//! on any node.
//!
//! The planner already refuses to assign such a guest's group. This module also blocks a restart
//! under an existing assignment.

use super::{Node, Now};
use crate::foreign_guests::missing_from;
use crate::membership::Role;
use crate::views::{Group, Subset};
use std::collections::BTreeSet;

impl Node {
    /// Updates the list of guests that are barred from starting. Must be called before the runner
    /// gets a lease that lets it start groups.
    pub(super) fn update_blocked_guests(&mut self, now: Now) {
        let groups = &self.views.views.groups;
        // A migrated copy is not a duplicate guest, and must not stay paused.
        let boots = |group: &&Group| group.migration.is_none();
        let mut barred: BTreeSet<String> = if self.states.has_others || self.term.is_some() {
            let is_reachable = |node| {
                let mut others = self.membership.others();
                node == self.me || others.any(|other| other.node == node && other.member)
            };
            let foreign = self.states.foreign.iter();
            let foreign = foreign.filter(|(node, _)| is_reachable(*node));
            let foreign = foreign.filter_map(|(node, group)| {
                // For a guest on this node, the log knows whether it is to be adopted.
                let group = groups.get(group)?;
                (*node != self.me || group.sightings().next().is_none()).then_some(group)
            });
            foreign.filter(boots).map(|one| one.name.clone()).collect()
        } else if self.expects_states(now) {
            // The owner has yet to pass on what the other nodes report.
            let guests = self.views.views.groups_in(Subset::WithGuest);
            guests.filter(boots).map(|one| one.name.clone()).collect()
        } else {
            BTreeSet::new()
        };
        let views = &self.views.views;
        for group in views.groups_with_foreign_guest().filter(boots) {
            let me = views.nodes.values().find(|node| node.number == self.me);
            if missing_from(group).is_some()
                || me.is_none_or(|me| group.sightings().any(|one| one.blocks(me)))
            {
                barred.insert(group.name.clone());
            }
        }
        self.runner.set_blocked_guests(now.at, barred);
    }

    /// Returns whether an owner will send the other nodes' states. A node started alone has a lease
    /// but no owner.
    fn expects_states(&self, now: Now) -> bool {
        matches!(self.membership.role(now.at), Role::Member { .. })
    }
}
