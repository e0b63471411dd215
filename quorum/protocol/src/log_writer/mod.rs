//! Writes an owner's log, for `arbitrate`, elections, the cluster service and both simulators.
//!
//! ```text
//!   open ─► claim ─► commit ─► … ─► park
//!    │                 └─ between commits: seal, read back, repair
//!    └─ damaged: restore, reformat or refuse
//! ```
//!
//! The driver provides the storage and the clock. A failed write ends the log's handle, so the
//! driver opens the log again after a clean round. A [`Batch`] then knows what to write again.

mod batch;
mod opening;
mod repairs;

pub use batch::{Batch, Discontinuity};
pub use opening::{Opened, Reading, Refusal, Spare, open};
pub use repairs::Outcome;

use crate::Instant;
use qlog::maintenance::{Damage, Verdict, Verifier, confirm, repair};
use qlog::{Log, Lsn, Storage, Ticket, WriteError};
use std::io;
use std::time::Duration;

/// Time without a commit after which the last record is sealed. Damage to it can then be told from
/// a torn write, and the next owner does not have to flush it.
const SEAL_DELAY: Duration = Duration::from_millis(50);

/// What a log needs apart from its owner's records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogKind {
    /// Only the next owner depends on it.
    Plain,
    /// Followers read it. They see a claim or a record once that is sealed.
    Followed,
    /// Each read crosses the network, so its unused blocks are not read back.
    Hosted,
}

/// The state of one claim of a log. Each method takes the handle of that claim.
#[derive(Debug)]
pub struct LogWriter {
    kind: LogKind,
    claimed_at: Instant,
    seal_at: Option<Instant>,
    verifier: Verifier,
    /// What the last step with repairs has concluded.
    last: Outcome,
}

impl LogWriter {
    /// Begins to write a log that has just been claimed.
    pub fn new(log: &Log<impl Storage>, kind: LogKind, now: Instant) -> Self {
        let mut verifier = Verifier::new(log);
        if kind == LogKind::Hosted {
            verifier.skip_unused_blocks();
        }
        Self {
            kind,
            claimed_at: now,
            seal_at: (kind == LogKind::Followed).then(|| now + SEAL_DELAY),
            verifier,
            last: Outcome::Intact,
        }
    }

    /// Returns the kind of the log.
    #[must_use]
    pub const fn kind(&self) -> LogKind {
        self.kind
    }

    /// Returns when the log was claimed.
    #[must_use]
    pub const fn claimed_at(&self) -> Instant {
        self.claimed_at
    }

    /// Appends `records`, and commits them together.
    ///
    /// # Errors
    /// Fails if a record has no room, or like [`Self::commit`].
    pub fn write(
        &mut self,
        log: &Log<impl Storage>,
        records: &[impl AsRef<[u8]>],
        clock: impl Fn() -> Instant,
    ) -> Result<(), WriteError> {
        let mut last = None;
        for record in records {
            last = Some(log.append(record.as_ref())?);
        }
        last.map_or(Ok(()), |last| self.commit(log, last, clock))
    }

    /// Makes the appended records durable, up to that of `last`.
    ///
    /// # Errors
    /// Fails if the handle has ended. The records may or may not be in the log.
    pub fn commit(
        &mut self,
        log: &Log<impl Storage>,
        last: Ticket,
        clock: impl Fn() -> Instant,
    ) -> Result<(), WriteError> {
        log.commit(last)?;
        self.seal_at = Some(clock() + SEAL_DELAY);
        Ok(())
    }

    /// Returns when [`Self::tend`] has work.
    #[must_use]
    pub fn due(&self) -> Instant {
        let verify_at = self.claimed_at + self.verifier.due();
        self.seal_at.map_or(verify_at, |at| at.min(verify_at))
    }

    /// Seals the log and reads its next piece back, as far as those are due. Reads through
    /// `reader`, or else the log's own storage. Call this before each job, so that none delays it.
    ///
    /// # Errors
    /// Fails if the disk does not respond. That may have been a unit attention, so write nothing
    /// more through the storage that failed.
    pub fn tend(
        &mut self,
        log: &Log<impl Storage>,
        reader: Option<&dyn Storage>,
        clock: impl Fn() -> Instant,
    ) -> io::Result<Option<Verdict>> {
        if self.seal_at.take_if(|at| *at <= clock()).is_some() {
            let sealed = match self.kind {
                LogKind::Followed => confirm(log),
                LogKind::Plain | LogKind::Hosted => log.seal(),
            };
            sealed.map_err(io::Error::other)?;
        }
        let age = || clock().saturating_since(self.claimed_at);
        let verdict = match reader {
            Some(reader) => self.verifier.step_through(log, reader, age),
            None => self.verifier.step(log, age),
        };
        verdict.map_err(io::Error::other)
    }

    /// Repairs `damage`, and reads the whole log back again. `checkpoint` is the owner's state with
    /// the last record in it. The caller has confirmed the owner and the disk since the finding.
    ///
    /// # Errors
    /// Fails if the handle has ended.
    pub fn repair(
        &mut self,
        log: &Log<impl Storage>,
        damage: &Damage,
        checkpoint: Option<(Lsn, &[u8])>,
    ) -> Result<(), WriteError> {
        repair(log, damage, checkpoint)?;
        self.verifier.restart();
        Ok(())
    }
}

/// Why a log could not be parked.
#[derive(Debug, thiserror::Error)]
pub enum ParkError {
    /// This node holds the disk but is not its owner yet, so the previous owner's work may still be
    /// running. If the disk were marked as parked, the next node would not wait for that work to
    /// stop. Nothing was sent; release the disk without parking it.
    #[error(
        "not the owner yet: workloads that the disk cannot fence may still be running on \
         a previous owner"
    )]
    NotOwner,
    /// The write of the hand-over marker was sent, but may not have reached the disk. The caller
    /// must treat the disk as handed over anyway.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// Writes the hand-over marker. `is_settled` means that every earlier holder has stopped the work
/// that the disk cannot fence. `relinquish` ends this owner's rights before the marker is sent.
///
/// # Errors
/// [`ParkError`].
pub fn park(
    log: &Log<impl Storage>,
    is_settled: bool,
    relinquish: impl FnOnce(),
) -> Result<(), ParkError> {
    if !is_settled {
        return Err(ParkError::NotOwner);
    }
    relinquish();
    log.park()?;
    Ok(())
}
