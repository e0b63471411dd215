//! Makes planned stops wait for followed files: see [`crate::followed`].

use super::{Runner, Unit};
use crate::Instant;
use std::collections::{BTreeMap, BTreeSet};

impl Runner {
    /// Replaces the groups whose last files are not stored yet, each with the resources whose files
    /// are not even read. Returns whether anything has changed.
    pub(crate) fn set_unsaved_files(
        &mut self,
        now: Instant,
        groups: BTreeMap<String, BTreeSet<String>>,
    ) -> bool {
        if groups == self.unsaved_files {
            return false;
        }
        let before = std::mem::replace(&mut self.unsaved_files, groups);
        let all = before.keys().chain(self.unsaved_files.keys());
        let changed = all.filter(|group| before.get(*group) != self.unsaved_files.get(*group));
        let changed = changed.cloned().collect();
        self.reconcile_groups(now, &changed);
        true
    }

    /// Returns whether the unit's group has failed here, or `None` if it does not run.
    pub(crate) fn has_failed(&self, unit: &Unit) -> Option<bool> {
        let run = self.runs.get(&unit.group)?;
        (run.assignment == unit.assignment).then_some(run.failed.is_some())
    }
}
