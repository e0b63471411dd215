//! Error types, and how the caller can recover from each.

use crate::ids::{Epoch, Lsn};
use crate::storage::InconclusiveRead;
use crate::superblock::Inactive;
use std::io;
use std::ops::Range;

/// Acknowledged data is damaged. Nothing was changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "corrupt: {what} (bytes {}..{} of the region); records from LSN {first_lost} on cannot be \
     trusted{}; `qctl log salvage` copies the intact records before the damage to a new log",
    .range.start, .range.end,
    .later.map_or_else(String::new, |lsn| format!(", although LSN {lsn} is still there"))
)]
pub struct Corrupt {
    /// A description of the damage.
    pub what: String,
    /// The damaged range, in bytes from the start of the region.
    pub range: Range<u64>,
    /// The first record that is lost or doubtful.
    pub first_lost: Lsn,
    /// A later record, which proves that the log continued past the damage.
    pub later: Option<Lsn>,
}

/// An error from opening a region. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A read failed.
    #[error("cannot read {what} at byte {offset}: {source}")]
    Read {
        /// The structure that was being read.
        what: &'static str,
        /// The byte offset in the region.
        offset: u64,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The region has no superblock, not even a damaged one.
    #[error("no log here: no superblock was found")]
    NotALog,
    /// The region has damaged superblocks, but no intact one.
    #[error(
        "every superblock is damaged (remnants found in {remains} locations); restore the log from a backup"
    )]
    NoSuperblock {
        /// The number of superblock locations that contain the superblock magic.
        remains: usize,
    },
    /// The log was written by a newer version.
    #[error(
        "unsupported format {major} with features {features:#x}: this program does not know it; \
         use a newer version"
    )]
    NewerFormat {
        /// The log's format version.
        major: u32,
        /// The feature bits that this program does not know.
        features: u64,
    },
    /// The log was moved, or is a copy that has not been activated.
    #[error("{0}")]
    Inactive(Inactive),
    /// Two different superblocks claim to be the newest.
    #[error(
        "two superblocks of epoch {epoch} differ: two owners wrote concurrently (was the disk fenced?)"
    )]
    TwoOwners {
        /// The epoch of both superblocks.
        epoch: Epoch,
    },
    /// The log was created for a different region.
    #[error("{0}")]
    Region(String),
    /// Acknowledged data is damaged.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
}

impl OpenError {
    /// Returns whether a read failed for a reason other than a medium error, such as a timeout. The
    /// log may be intact, and a later attempt may succeed.
    #[must_use]
    pub fn is_inconclusive(&self) -> bool {
        matches!(self, Self::Read { source, .. } if InconclusiveRead::of(source).is_some())
    }
}

/// An error from creating a log. The region may have been partly zeroed.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// The format's sizes are inconsistent.
    #[error(transparent)]
    Format(#[from] crate::FormatError),
    /// The format does not fit the region.
    #[error("{0}")]
    Region(String),
    /// A write failed.
    #[error("cannot write at byte {offset}: {source}")]
    Write {
        /// The byte offset in the region.
        offset: u64,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// An error from claiming an epoch. The claim may have reached the disk, so reopen the log to find
/// out.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    /// Ownership is not proved.
    #[error("not the owner: {0}")]
    Fenced(String),
    /// Another claim came first.
    #[error("another owner has claimed epoch {epoch} (node {node})")]
    Lost {
        /// The epoch found on the disk.
        epoch: Epoch,
        /// The node that claimed it.
        node: u32,
    },
    /// No segment is free for the new epoch. This means that recovery read an outdated superblock,
    /// because appends always leave a segment free.
    #[error("no segment is free for epoch {epoch}: the superblocks are older than the log")]
    NoSegment {
        /// The epoch that was being claimed.
        epoch: Epoch,
    },
    /// Writing the claim or reading it back failed.
    #[error("cannot {what} at byte {offset}: {source}")]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The byte offset in the region.
        offset: u64,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// The handle is unusable after an error. To continue, call [`crate::open`], which reads and
/// verifies the log again.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the log has stopped: {cause}; the durability of LSN {}..{} is unknown until the log is reopened",
    .indeterminate.start, .indeterminate.end
)]
pub struct Poisoned {
    /// The records that may or may not be durable. All records before this range were acknowledged.
    /// No record after it was written.
    pub indeterminate: Range<Lsn>,
    /// A description of the original error.
    pub cause: String,
    /// Whether the handle failed because the node lost disk ownership, rather than because of a
    /// storage error.
    pub fenced: bool,
}

/// An error from writing a record, checkpoint or object.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WriteError {
    /// The log is full; nothing was written. Take a checkpoint.
    #[error(
        "the log is full: there is no room for {needed} more bytes until the next checkpoint; nothing was written"
    )]
    Full {
        /// The space that the record needs, in bytes.
        needed: u64,
    },
    /// No chunks are left for this checkpoint or object; nothing was written.
    #[error("out of space: {needed} chunks are needed, {free} are free; nothing was written")]
    NoChunks {
        /// The number of chunks needed.
        needed: u32,
        /// The number of free chunks.
        free: u32,
    },
    /// The data exceeds the maximum size; nothing was written.
    #[error("{what} of {bytes} bytes is larger than {max}; nothing was written")]
    TooLarge {
        /// The kind of data.
        what: &'static str,
        /// The size in bytes.
        bytes: u64,
        /// The maximum size in bytes.
        max: u64,
    },
    /// A name is empty or longer than 64 bytes, or there are 64 objects already.
    #[error("{0}; nothing was written")]
    Object(String),
    /// The checkpoint covers records that are not durable, or covers fewer records than the
    /// previous checkpoint; nothing was written.
    #[error("invalid checkpoint LSN {upto}: must be from {least} to {most}; nothing was written")]
    Upto {
        /// The last record that the checkpoint was meant to cover.
        upto: Lsn,
        /// The LSN of the previous checkpoint.
        least: Lsn,
        /// The last durable record.
        most: Lsn,
    },
    /// The handle was parked or closed.
    #[error("the log was handed over or closed; nothing was written")]
    Closed,
    /// The handle is unusable after an earlier error.
    #[error(transparent)]
    Poisoned(#[from] Poisoned),
}
