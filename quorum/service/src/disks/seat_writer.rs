//! Writes this node's membership record and the last known set of quorum disks in the background.
//! Reports failures.
//!
//! The node's thread must not block on the state directory. A failed write is retried, because each
//! change triggers only one write. Without a retry, the stale seat could name a disk that is gone.

use super::last_set;
use crate::base::schedule::Wait;
use crate::base::{Event, EventSender};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads::lock;
use quorum_core::Instant;
use quorum_core::disks::manager::LastSet;
use quorum_core::verdict::DiskDetails;
use quorum_net::seat::Seat;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The pause after a failed write.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct SeatWriter {
    /// The sequence number of the last requested write.
    requested: u64,
    /// The number of the last write that began. A write holds this lock until it ends.
    begun: Arc<Mutex<u64>>,
    failure: Arc<Mutex<Option<Failure>>>,
}

struct Failure {
    why: String,
    /// When to retry the write, or `None` while a retry is in progress.
    retry_at: Option<Instant>,
}

impl SeatWriter {
    /// Starts a write. The latest write wins, however slow the file system is.
    pub(super) fn write(
        &mut self,
        dir: PathBuf,
        seat: Seat,
        set: Option<LastSet>,
        inbox: EventSender,
    ) {
        self.requested += 1;
        let (number, begun) = (self.requested, Arc::clone(&self.begun));
        let failure = Arc::clone(&self.failure);
        let record = move |result: io::Result<()>| {
            let has_failed = result.is_err();
            *lock(&failure) = result.err().map(Failure::of);
            if has_failed {
                let _ended = inbox.send(Event::SeatNotWritten);
            }
        };
        let record_write = record.clone();
        let write = move || {
            let mut begun = lock(&begun);
            if *begun > number {
                return;
            }
            *begun = number;
            let mut written = seat.write(&dir);
            if let Some(set) = set {
                written = written.and(last_set::write(&dir, &seat, &set));
            }
            record_write(written);
        };
        if let Err(why) = std::thread::Builder::new().name("seat".into()).spawn(write) {
            record(Err(why));
        }
    }

    /// Returns whether a failed write is due to be retried. Returns `true` once for each failure.
    pub(super) fn take_retry(&self, wait: &mut Wait<'_>) -> bool {
        let mut failure = lock(&self.failure);
        let due = |failure: &mut Failure| failure.retry_at.take_if(|at| wait.has_passed(*at));
        failure.as_mut().and_then(due).is_some()
    }

    /// Returns the write failure for `status` to show. A successful write clears it.
    pub(crate) fn trouble(&self) -> Option<DiskDetails> {
        let why = lock(&self.failure).as_ref()?.why.clone();
        Some(DiskDetails::NotRecorded { why })
    }
}

impl Failure {
    fn of(why: io::Error) -> Self {
        Self {
            why: why.to_string(),
            retry_at: Some(now() + RETRY_AFTER),
        }
    }
}
