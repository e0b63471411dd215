//! Puts a resource under the guard by itself, because it begins before its command.

use super::super::keep::DeadlineAction;
use super::super::kept::Job;
use super::super::message::KeeperOrder;
use super::table::FileId;
use super::{Guard, Ward};
use quorum_protocol::Instant;
use std::path::Path;

/// While this lasts, the guard hides the resource in place of a dead program, and in place of a
/// stopped one at the deadline.
#[derive(Debug)]
pub struct Cover(Ward);

impl Cover {
    /// Covers what the file `resource` describes. Returns `None` if the guard cannot learn of it.
    #[must_use]
    pub fn new(guard: &Guard, resource: &Path, until: Instant) -> Option<Self> {
        FileId::of(resource)?;
        let job = Job::new(Vec::new(), until, DeadlineAction::Freeze);
        Ward::enter(&Guard::cover(Some(guard), job, Some(resource))).map(Self)
    }

    /// Extends the deadline.
    pub fn prolong(&self, until: Instant) {
        self.0
            .observe(KeeperOrder::Until(until.elapsed_since_zero()));
    }
}

impl Drop for Cover {
    fn drop(&mut self) {
        self.0.remove();
    }
}
