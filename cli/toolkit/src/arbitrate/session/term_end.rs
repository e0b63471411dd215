//! Records in the log's history how this node's term has ended.

use super::Session;
use crate::arbitrate::quorum_log::OwnedLog;
use qlog::maintenance::{End, Ending, record_end};
use quorum_arbiter::arbiter::now;
use quorum_arbiter::host::wall_clock::wall_ms_at;

impl Session<'_> {
    /// Describes the end of a term whose command is gone.
    pub(super) fn term_end(&self) -> End {
        let ending = if self.history.has_exited_itself {
            Ending::Exited
        } else {
            self.history.requested_ending.unwrap_or(Ending::Failed)
        };
        End {
            ending,
            status: self.term.history().status,
            wall_ms: Some(wall_ms_at(self.history.exited_at.unwrap_or_else(now))),
        }
    }
}

/// Closes the log. After a failure, the next owner only has to read a little more of it.
pub(super) fn close(log: &OwnedLog, end: End) {
    record_end(log, end);
    let _closed = log.close();
}
