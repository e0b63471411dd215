//! Prints events on a separate thread, so that a stalled consumer of the output cannot block the
//! disk's owner.
//!
//! Invariants:
//! * Queueing a record never blocks. Dropped records are counted, and the count is reported once
//!   the queue has room.
//! * Shutdown waits for a slow reader, but only for a limited time.

use super::record::{Record, What};
use super::repeats::Repeats;
use super::timeline::{Line, TimeColumn};
use crate::common::output::Output;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::Duration;

/// Queue capacity in records, enough for minutes of a busy arbitration.
const QUEUE_CAPACITY: usize = 1024;

/// How long shutdown waits for a stalled consumer of the output.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle that queues records for the printing thread.
pub(super) struct Printer {
    records: SyncSender<Record>,
    ended: Receiver<Output>,
    missed: u64,
    /// `None` for JSON, which has every event.
    repeats: Option<Repeats>,
}

impl Printer {
    /// Starts the printing thread.
    pub(super) fn start(mut output: Output, time: TimeColumn) -> Self {
        let (records, records_rx) = sync_channel::<Record>(QUEUE_CAPACITY);
        let (ended_tx, ended) = sync_channel(1);
        let repeats = (!output.is_json()).then(Repeats::default);
        std::thread::spawn(move || {
            while let Ok(record) = records_rx.recv() {
                let line = Line {
                    record: &record,
                    time,
                    who: None,
                };
                // An output error, such as a closed pipe, must not cause the loss of the disk.
                let _unprinted = output.event(&line);
            }
            let _receiver_gone = ended_tx.send(output);
        });
        Self {
            records,
            ended,
            missed: 0,
            repeats,
        }
    }

    /// Queues a record for printing, unless the output would not show it.
    pub(super) fn print(&mut self, record: Record) {
        let is_hidden = (self.repeats.as_mut())
            .is_some_and(|repeats| repeats.is_repeat(&record) || record.what.line().is_none());
        if self.missed > 0 {
            let missed = Record {
                what: What::Missed {
                    events: self.missed,
                },
                ..record.clone()
            };
            if self.records.try_send(missed).is_ok() {
                self.missed = 0;
            }
        }
        if is_hidden {
            return;
        }
        match self.records.try_send(record) {
            Ok(()) | Err(TrySendError::Disconnected(_)) => {}
            Err(TrySendError::Full(_)) => self.missed += 1,
        }
    }

    /// Waits for the queue to drain. Returns the output, or `None` if its reader is stalled.
    pub(super) fn finish(self) -> Option<Output> {
        drop(self.records);
        self.ended.recv_timeout(DRAIN_TIMEOUT).ok()
    }
}
