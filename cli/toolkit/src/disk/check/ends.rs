//! Reads both ends of a disk, where formats have their signatures.

use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::session::Session;
use quorum_arbiter::block::content;
use scsi::session::PathAttention;
use scsi::trial::IoOutcome;
use scsi::trial::blocks::{block_bytes, read_range};

/// The first and the last bytes of a disk, up to [`content::WINDOW_BYTES`] of each.
pub(super) struct DiskEnds {
    pub(super) head: Vec<u8>,
    tail: Vec<u8>,
    disk_bytes: u64,
}

impl DiskEnds {
    /// Reads both ends of the disk.
    pub(super) fn read(
        session: &mut Session,
        attentions: &mut Vec<PathAttention>,
    ) -> Result<Self, IoOutcome> {
        let block_bytes = block_bytes(session)?;
        let count = session.disk.identity.block_count.unwrap_or(0);
        let window = u64::try_from(content::WINDOW_BYTES.div_ceil(block_bytes)).unwrap_or(0);
        Ok(Self {
            head: read_range(session, 0..window.min(count), attentions)?,
            tail: read_range(session, count.saturating_sub(window)..count, attentions)?,
            disk_bytes: count.saturating_mul(u64::try_from(block_bytes).unwrap_or(0)),
        })
    }

    /// Returns the kinds of content recognised in these bytes.
    pub(super) fn recognised_content(&self) -> Vec<&'static str> {
        content::describe_content(&self.head, &self.tail, self.disk_bytes)
    }
}

/// Returns whether both ends of the disk have only zeros.
pub(crate) fn has_blank_ends(session: &mut Session) -> Result<bool, Failure> {
    let ends = DiskEnds::read(session, &mut Vec::new());
    let ends = ends.map_err(|outcome| unreadable_error(&outcome, session.name()))?;
    Ok(!ends.head.is_empty() && ends.head.iter().chain(&ends.tail).all(|byte| *byte == 0))
}

/// Returns the error for a failed read that prevents any further check.
pub(super) fn unreadable_error(outcome: &IoOutcome, disk: &str) -> Failure {
    let exit = match outcome {
        IoOutcome::Refused => Exit::Conflict,
        IoOutcome::Done | IoOutcome::Failed(_) => Exit::Medium,
    };
    Failure::new(
        exit,
        format!(
            "the blocks of {disk} cannot be read: {}",
            outcome.describe()
        ),
        format!(
            "qctl disk show {}   (shows the current state)",
            quoted(disk)
        ),
    )
}
