//! Collects what the other nodes need to know before they start a resource with an agent.

use super::inventory::Inventory;
use quorum_core::ids::Position;
use quorum_core::node::internal::AgentReplies;
use quorum_core::resource::internal::Prober;
use std::collections::BTreeSet;

/// Maximum number of strays in a node's report, which limits its size.
const RUNNING_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Replies {
    pub(super) report: AgentReplies,
    /// The change that added the newest resource.
    newest: Position,
    /// The work of the resources that were added after the position in the report.
    unasked: BTreeSet<String>,
}

impl Replies {
    /// Follows a piece of work that is new or has changed.
    pub(super) fn follow(&mut self, work: &str, inventory: &Inventory) {
        let added = inventory.users(work).filter_map(|user| user.added).max();
        if let Some(added) = added.filter(|added| *added > self.report.asked_up_to) {
            self.newest = self.newest.max(added);
            self.unasked.insert(work.to_owned());
        }
    }

    /// Updates the report, and returns whether it has changed.
    pub(super) fn update(&mut self, prober: &Prober, inventory: &Inventory) -> bool {
        self.unasked.retain(|work| prober.awaits_probe(work));
        let users = prober
            .found_running()
            .flat_map(|work| inventory.users(work));
        let places = users
            .filter(|user| user.is_blocking)
            .map(|user| &user.place);
        let running = places.map(|place| (place.group.clone(), place.resource.clone()));
        let report = AgentReplies {
            asked_up_to: if self.unasked.is_empty() {
                self.newest
            } else {
                self.report.asked_up_to
            },
            running: running.take(RUNNING_MAX).collect(),
        };
        std::mem::replace(&mut self.report, report) != self.report
    }
}
