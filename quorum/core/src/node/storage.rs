//! Passes the driver's questions and reports about storage to the runner.

use super::{Node, Now};
use crate::Instant;
use crate::followed::Tracker;
use crate::ids::Position;
use crate::resource::internal::{CachedWrites, set_overdue_teardowns};
use crate::resource::{State, StorageAccess};
use std::collections::BTreeSet;

#[doc(hidden)]
impl Node {
    /// Returns what an assignment may do with its unfenced storage.
    #[must_use]
    pub fn storage_access(&self, now: Instant, group: &str, assignment: Position) -> StorageAccess {
        self.runner.storage_access(now, group, assignment)
    }

    /// Terminates a group whose cached writes are being discarded. Returns whether it was running.
    pub fn on_writes_lost(&mut self, now: Now, group: &str) -> bool {
        let was_running = self.runner.on_writes_lost(group);
        self.propagate_outputs(now);
        was_running
    }
}

/// Sets the state of a group's unfenced storage. `None` means that it is drained.
pub fn set_cached_writes(node: &mut Node, now: Now, group: &str, state: Option<CachedWrites>) {
    node.runner.set_cached_writes(now.at, group, state);
    node.propagate_outputs(now);
}

/// Returns whether this node may be running or cleaning up the group, under any assignment.
#[must_use]
pub fn may_be_running(node: &Node, group: &str) -> bool {
    node.runner.may_be_running(group)
}

/// Sets whether the report that `group` has stopped waits for the release of its data disks.
pub fn set_reserving(node: &mut Node, now: Now, group: &str, is_reserving: bool) {
    node.runner.set_reserving(group, is_reserving);
    node.propagate_outputs(now);
}

/// Returns the states of the group's resources on this node, under its current assignment.
pub fn resource_states<'a>(
    node: &'a Node,
    group: &str,
) -> impl Iterator<Item = (&'a String, &'a State)> + use<'a> {
    node.runner.resource_states(group)
}

/// Polls `tracker` with the node's replica and runner. Returns whether the node may have outputs.
pub fn poll_files(node: &mut Node, now: Now, tracker: &mut Tracker) -> bool {
    let database = node.local_replica.replica().database();
    let has_changed = tracker.poll(now.at, database, &mut node.runner);
    if has_changed {
        node.propagate_outputs(now);
    }
    has_changed
}

/// Calls [`set_overdue_teardowns`], and publishes a change. Returns whether there was one.
pub fn report_overdue_teardowns(node: &mut Node, now: Now, groups: BTreeSet<String>) -> bool {
    let has_changed = set_overdue_teardowns(&mut node.runner, groups);
    if has_changed {
        node.propagate_outputs(now);
    }
    has_changed
}
