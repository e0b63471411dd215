//! Collects what the other nodes need to know before they start a resource with an agent.

use super::inventory::Inventory;
use quorum_core::ids::Position;
use quorum_core::node::AgentReplies;
use quorum_core::strays::Prober;
use std::collections::BTreeSet;

/// Maximum number of strays in a node's report, which limits its size.
const RUNNING_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Replies {
    asked_up_to: Position,
    /// The change that added the newest resource.
    newest: Position,
    /// The work of the resources that were added after `asked_up_to`.
    unasked: BTreeSet<String>,
}

impl Replies {
    /// Follows a piece of work that is new or has changed.
    pub(super) fn follow(&mut self, work: &str, inventory: &Inventory) {
        let added = inventory.users(work).filter_map(|user| user.added).max();
        if let Some(added) = added.filter(|added| *added > self.asked_up_to) {
            self.newest = self.newest.max(added);
            self.unasked.insert(work.to_owned());
        }
    }

    /// Returns what to report now.
    pub(super) fn update(&mut self, prober: &Prober, inventory: &Inventory) -> AgentReplies {
        self.unasked.retain(|work| prober.awaits_probe(work));
        let users = prober
            .found_running()
            .flat_map(|work| inventory.users(work));
        let places = users
            .filter(|user| user.is_blocking)
            .map(|user| &user.place);
        let running = places.map(|place| (place.group.clone(), place.resource.clone()));
        if self.unasked.is_empty() {
            self.asked_up_to = self.newest;
        }
        AgentReplies {
            asked_up_to: self.asked_up_to,
            running: running.take(RUNNING_MAX).collect(),
        }
    }
}
