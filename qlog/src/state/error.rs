//! Why a state could not be opened or changed.

use super::StateError;
use crate::{ClaimError, CreateError, Lsn, OpenError, WriteError};
use std::io;
use std::path::PathBuf;

/// An error of a [`Store`](crate::Store).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The file or its directory cannot be used.
    #[error("cannot open {path}: {source}; check the path and its permissions")]
    #[non_exhaustive]
    File {
        /// The store's file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Another handle has this file open.
    #[error("{0} is in use; stop the program that has it open")]
    Locked(PathBuf),
    /// The file holds something else, such as the log of a cluster.
    #[error("the file is not a store, and was left unchanged; choose another path")]
    NotAStore,
    /// A new store could not be written.
    #[error("cannot create the store: {0}; check its size and the free space")]
    Create(#[source] CreateError),
    /// The log is damaged or unreadable.
    #[error("cannot read the store: {0}")]
    Read(#[source] OpenError),
    /// The log was read, but cannot be written.
    #[error("cannot start writing the store: {0}; check the disk")]
    Claim(#[source] ClaimError),
    /// The state rejects a stored snapshot or record. Nothing was changed.
    #[error("cannot replay the log at LSN {lsn}: {source}; use the program that wrote it")]
    #[non_exhaustive]
    Replay {
        /// The record, or the last one that the snapshot covers.
        lsn: Lsn,
        /// The state's reason.
        source: StateError,
    },
    /// The state rejects a new record, which was not written.
    #[error("the record was rejected: {0}")]
    Rejected(#[source] StateError),
    /// The record was not written.
    #[error("a record of {bytes} bytes exceeds the limit of {max}; split the change")]
    #[non_exhaustive]
    RecordTooLarge {
        /// The record's size.
        bytes: usize,
        /// The limit of this log.
        max: usize,
    },
    /// The log is full: the changed state would not fit in a checkpoint. Nothing was written or
    /// lost.
    #[error(
        "the log is full: a snapshot of {bytes} bytes exceeds the limit of {max}; shrink the state \
         below that, or stop every program that uses the log and move it to a larger one with \
         `qctl log move OLD NEW --size SIZE`"
    )]
    #[non_exhaustive]
    StateTooLarge {
        /// The snapshot's size.
        bytes: usize,
        /// The limit of this log.
        max: usize,
    },
    /// The state rejects its own snapshot. Nothing was written or lost.
    #[error("the state cannot restore its own snapshot: {0}; correct `snapshot` or `restore`")]
    BadSnapshot(#[source] StateError),
    /// The change may or may not be durable. Open the store again to find out.
    #[error("cannot write the store: {0}")]
    Write(#[source] WriteError),
    /// After an earlier failure, the state in memory may differ from the log.
    #[error("the store has stopped after an earlier failure; drop it and open it again")]
    Stopped,
}
