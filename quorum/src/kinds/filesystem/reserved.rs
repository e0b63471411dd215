//! The fence of a file system, for other types whose disks one assignment writes at a time.

use super::super::{Outcome, Place, Trouble};
use super::fence::Fence;
use super::key::Assignment;
use std::time::Duration;

/// A disk that refuses every node but the one that has this assignment.
pub(in crate::kinds) struct Reserved(Fence);

impl Reserved {
    /// Each command to the disk may take `command_max`.
    pub(in crate::kinds) fn new(
        place: &Place,
        disk: &str,
        command_max: Duration,
    ) -> Result<Self, Trouble> {
        let text = &place.assignment;
        let position = text
            .parse()
            .map_err(|_| Trouble(format!("{text:?} is no assignment of a group")))?;
        let assignment = Assignment::new(&place.cluster, &place.group, position);
        Ok(Self(Fence::new(disk.to_owned(), assignment, command_max)))
    }

    /// Takes the disk, and aborts the writes of earlier assignments.
    pub(in crate::kinds) fn take(&self, say: &mut dyn FnMut(&str)) -> Outcome {
        self.0.take(say)
    }

    /// Checks that it is still ours, if it answers, and registers new paths.
    pub(in crate::kinds) fn keep(&self) -> Outcome {
        self.0.keep()
    }

    /// Checks that it is still ours, and changes nothing.
    pub(in crate::kinds) fn look(&self) -> Outcome {
        self.0.look()
    }

    /// Removes the reservation and the key.
    pub(in crate::kinds) fn give_back(&self) -> Outcome {
        self.0.give_back()
    }
}
