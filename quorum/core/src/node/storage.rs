//! Passes the driver's questions and reports about storage to the runner.

use super::{Node, Now};
use crate::Instant;
use crate::followed::Tracker;
use crate::ids::Position;
use crate::resource::{CachedWrites, State, StorageAccess};
use std::collections::BTreeSet;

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

impl Node {
    /// Returns whether this node may be running or cleaning up the group, under any assignment.
    #[must_use]
    pub fn may_be_running(&self, group: &str) -> bool {
        self.runner.may_be_running(group)
    }

    /// Calls `Runner::set_overdue_teardowns`, and publishes a change. Returns whether there was
    /// one.
    pub fn report_overdue_teardowns(&mut self, now: Now, groups: BTreeSet<String>) -> bool {
        let has_changed = self.runner.set_overdue_teardowns(groups);
        if has_changed {
            self.propagate_outputs(now);
        }
        has_changed
    }

    /// Returns the states of the group's resources on this node, under its current assignment.
    pub fn resource_states<'a>(
        &'a self,
        group: &str,
    ) -> impl Iterator<Item = (&'a String, &'a State)> + use<'a> {
        self.runner.resource_states(group)
    }

    /// Sets the state of a group's unfenced storage. `None` means that it is drained.
    pub fn set_cached_writes(&mut self, now: Now, group: &str, state: Option<CachedWrites>) {
        self.runner.set_cached_writes(now.at, group, state);
        self.propagate_outputs(now);
    }

    /// Sets whether the report that `group` has stopped waits for the release of its data disks.
    pub fn set_reserving(&mut self, now: Now, group: &str, is_reserving: bool) {
        self.runner.set_reserving(group, is_reserving);
        self.propagate_outputs(now);
    }

    /// Polls `tracker` with the node's replica and runner. Returns whether the node may have
    /// outputs.
    pub fn poll_files(&mut self, now: Now, tracker: &mut Tracker) -> bool {
        let database = self.local_replica.replica().database();
        let has_changed = tracker.poll(now.at, database, &mut self.runner);
        if has_changed {
            self.propagate_outputs(now);
        }
        has_changed
    }
}
