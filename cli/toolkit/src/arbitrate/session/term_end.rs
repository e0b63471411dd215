//! Records in the log's history how this node's term has ended.

use super::{Message, Session};
use crate::arbitrate::quorum_log::OwnedLog;
use qlog::maintenance::{End, Ending, record_end};
use quorum_arbiter::arbiter::now;
use quorum_arbiter::host::wall_clock::wall_ms_at;
use std::sync::mpsc::sync_channel;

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
            status: self.tenancy.term_history().status,
            wall_ms: Some(wall_ms_at(self.history.exited_at.unwrap_or_else(now))),
        }
    }

    /// Releases the disk. A log that was not parked, as under SCSI-2, is closed first, or the next
    /// owner would record an interruption. That delays the release by at most the stop time.
    pub(super) fn release(&mut self) {
        let Some(log) = self.claimed.take() else {
            return self.arbiter.release();
        };
        let (end, limit, inbox) = (self.term_end(), self.stop_time, self.inbox_tx.clone());
        let (done, closed) = sync_channel(1);
        std::thread::spawn(move || {
            close(&log, end);
            let _too_late = done.send(());
        });
        std::thread::spawn(move || {
            let _timed_out = closed.recv_timeout(limit);
            let _loop_is_over = inbox.send(Message::LogClosed);
        });
    }
}

/// Closes the log. After a failure, the next owner only has to read a little more of it.
pub(super) fn close(log: &OwnedLog, end: End) {
    record_end(log, end);
    let _closed = log.close();
}
