//! Guests that an administrator has started by hand, and the services that report them.

use super::GROUP;
use crate::cluster::World;
use crate::cluster::initial_log::node_name;
use quorum_core::foreign_guests::{Origin, Process, due_updates, is_departure_logged};
use quorum_core::guest::Notice;
use quorum_core::migration::GUEST;
use std::collections::BTreeMap;

impl World {
    /// Lets a node's service scan its host, and report what it finds.
    pub(super) fn scan_for_foreign_guest(&mut self, number: u8) {
        if !self.hosts[&number].is_awake() {
            return;
        }
        let runs = self.guests.host_state_mut(number).has_foreign;
        let notice = (
            (GROUP.to_owned(), Notice::Foreign),
            "it runs here".to_owned(),
        );
        let notices = runs.then_some(notice).into_iter().collect();
        self.with_node(number, |node, now| {
            node.set_obstacles(now, BTreeMap::new(), notices);
        });
        let found = ((GROUP.to_owned(), GUEST.to_owned()), Process::default());
        let found = runs.then_some(found).into_iter().collect();
        let has_left = self.guests.host_state_mut(number).has_departure;
        let due = self.hosts[&number].node.as_ref().and_then(|node| {
            let me = node.views().nodes.get(&node_name(number))?;
            let origin = Origin {
                id: 0,
                started_s: 0,
            };
            let is_new =
                has_left && !is_departure_logged(node.views().groups.get(GROUP)?, me, origin);
            let departed = is_new.then(|| ((GROUP.to_owned(), GUEST.to_owned()), origin));
            Some(due_updates(
                node.views(),
                me,
                &found,
                &departed.into_iter().collect(),
            ))
        });
        for (group, update) in due.unwrap_or_default() {
            self.request_change(number, update.to_verb(&group));
        }
    }
}
