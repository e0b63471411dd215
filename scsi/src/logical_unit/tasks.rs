//! The task set: commands that were accepted and have not run yet (SAM-5, Task set management).
//!
//! All queued commands are SIMPLE tasks, so the caller may run them in any order. Invariant: at
//! most [`TASKS_MAX`] commands are queued.

use super::nexus::Nexus;
use crate::wire::cdb::Cdb;

/// Maximum number of queued commands; further ones get TASK SET FULL. Allows two nexuses to use
/// Linux's default queue depth for a LUN.
pub const TASKS_MAX: usize = 64;

/// The end of the range of tags. No unit counts this far, but an image can claim to be close.
pub(super) const TAGS_END: u64 = u64::MAX / 2;

/// Identifies an accepted command, for [`super::LogicalUnit::run`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Tag(pub(super) u64);

/// A queued command.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Task {
    pub(super) tag: Tag,
    pub(super) nexus: Nexus,
    pub(super) cdb: Cdb,
    pub(super) data_out: Vec<u8>,
}

/// The queued commands, oldest first.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct TaskSet {
    pub(super) waiting: Vec<Task>,
    pub(super) next: u64,
    /// Tasks whose TASK ABORTED status has not been reported yet. Only the newest [`TASKS_MAX`] are
    /// kept.
    pub(super) aborted: Vec<Tag>,
}

impl TaskSet {
    /// Queues a command. Returns `None` if the set is full, or no tag is left.
    pub(super) fn add(&mut self, nexus: &Nexus, cdb: &Cdb, data_out: &[u8]) -> Option<Tag> {
        if self.waiting.len() >= TASKS_MAX || self.next >= TAGS_END {
            return None;
        }
        let tag = Tag(self.next);
        self.next += 1;
        self.waiting.push(Task {
            tag,
            nexus: nexus.clone(),
            cdb: *cdb,
            data_out: data_out.to_vec(),
        });
        Some(tag)
    }

    /// Supplies the data of a queued command. Returns whether the command is still queued.
    pub(super) fn supply_data(&mut self, tag: Tag, data_out: Vec<u8>) -> bool {
        match self.waiting.iter_mut().find(|task| task.tag == tag) {
            Some(task) => {
                task.data_out = data_out;
                true
            }
            None => false,
        }
    }

    /// Dequeues a task for execution.
    pub(super) fn take(&mut self, tag: Tag) -> Option<Task> {
        let at = self.waiting.iter().position(|task| task.tag == tag)?;
        Some(self.waiting.remove(at))
    }

    /// Records that a task must complete with TASK ABORTED.
    pub(super) fn mark_aborted(&mut self, tag: Tag) {
        if self.aborted.len() >= TASKS_MAX {
            self.aborted.remove(0);
        }
        self.aborted.push(tag);
    }

    /// Returns whether the task has a pending TASK ABORTED status, and clears that status.
    pub(super) fn take_aborted_status(&mut self, tag: Tag) -> bool {
        let before = self.aborted.len();
        self.aborted.retain(|one| *one != tag);
        self.aborted.len() != before
    }

    /// Aborts the chosen tasks, and returns their nexuses and tags.
    pub(super) fn abort(&mut self, chosen: impl Fn(&Task) -> bool) -> Vec<(Nexus, Tag)> {
        let (gone, kept) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition::<Vec<_>, _>(|task| chosen(task));
        self.waiting = kept;
        gone.into_iter()
            .map(|task| (task.nexus, task.tag))
            .collect()
    }
}
