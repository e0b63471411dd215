//! A node's on-disk replica of the database, for use when no other node is available.
//!
//! ```text
//!   database        magic, snapshot, then later transactions, each with length and checksum
//!   database.last   the previous file
//!   lost-changes    the changes of a discarded replica that the log may lack
//! ```
//!
//! Nothing waits for these writes, but they are flushed within a second, because a recovery has no
//! other source. A stale replica runs no group, because each lease is granted to one specific
//! incarnation of the service.
//!
//! Invariants:
//! * a file is replaced by renaming a complete one, and the previous file is kept;
//! * an unusable file is renamed and reported, but never deleted;
//! * a full file system prevents storing new data, but loses no stored data.

mod file;
mod writer;

pub use file::{Unusable, read};
pub use writer::StoreWriter;
// An alias that keeps the type's previously released name available.

use file::Frames;
use quorum_core::database::Database;
use quorum_core::ids::ClusterId;
use quorum_core::update::{DatabaseReplica, Record};
use quorum_host::files::ignore_missing;
use quorum_net::files;
use scsi::host::files::{Readers, create_dirs, create_for};
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The name of the file.
const FILE: &str = "database";

/// The name of the file that lists lost changes.
pub(crate) const LOST_CHANGES_FILE: &str = "lost-changes";

/// The store writes a new snapshot when the appended transactions exceed both this size and the
/// snapshot's size. Reading this much takes a fraction of a second. At this size, a busy cluster
/// writes at most one snapshot per second.
const SNAPSHOT_AFTER_BYTES: usize = 4 * 1024 * 1024;

/// An unusual condition of the stored replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreNotice {
    /// A file could not be used, and was renamed.
    SetAside {
        /// The file's new path.
        path: PathBuf,
        /// Why the file is unusable.
        why: String,
    },
    /// The replica was damaged, so the store fell back to the last good replica. The latest changes
    /// must come from another node.
    OlderReplica,
    /// The replica on this node's disk is out of date because a write failed. The write will be
    /// retried.
    NotKept {
        /// The file that could not be written.
        path: PathBuf,
        /// The error.
        why: String,
    },
    /// The replica on disk is up to date again.
    KeptAgain,
}

/// The files of a node's replica.
#[derive(Debug)]
pub struct Store {
    path: PathBuf,
    /// The file that transactions are appended to, or `None` if it must be rewritten first.
    open: Option<OpenFile>,
}

#[derive(Debug)]
struct OpenFile {
    file: File,
    bytes: u64,
    snapshot_bytes: usize,
    records_bytes: usize,
}

impl Store {
    /// Reads the replica in this directory. If `cluster` is given, a replica of any other cluster
    /// is set aside.
    ///
    /// # Errors
    /// When the directory cannot be used at all. Damaged files are reported as notices.
    pub fn open(
        dir: &Path,
        cluster: Option<ClusterId>,
    ) -> io::Result<(Self, DatabaseReplica, Vec<StoreNotice>)> {
        create_dirs(dir)?;
        let path = dir.join(FILE);
        let mut notices = Vec::new();
        let mut replica = load_or_set_aside(&path, cluster, &mut notices)?;
        if replica.is_none() {
            // Fall back to the previous file. This also covers a crash between the two renames that
            // replace the replica, which leaves only the previous file.
            replica = load_or_set_aside(&previous_file_path(&path), cluster, &mut notices)?;
            if replica.is_some() && !notices.is_empty() {
                notices.push(StoreNotice::OlderReplica);
            }
        }
        let store = Self { path, open: None };
        Ok((store, replica.unwrap_or_default(), notices))
    }

    /// Stores new records in order. `database` must already include them.
    ///
    /// # Errors
    /// When the write fails. Previously stored data is intact, and the next call retries.
    pub fn store_records(&mut self, records: &[Record], database: &Database) -> io::Result<()> {
        let records = file::encode_records(records);
        let fits = self.open.as_ref().is_some_and(|open| {
            open.records_bytes + records.len() <= SNAPSHOT_AFTER_BYTES.max(open.snapshot_bytes)
        });
        if !fits {
            return self.replace(database);
        }
        self.append(&records)
    }

    /// Appends encoded records. After a failure, only [`Self::replace`] can continue.
    fn append(&mut self, records: &[u8]) -> io::Result<()> {
        let Some(open) = &mut self.open else {
            return Err(io::Error::other("an earlier write has failed"));
        };
        let written = open.file.write_all(records);
        if written.is_err() {
            // A partial record would hide all records after it.
            let whole = open.file.set_len(open.bytes);
            self.open = None;
            whole?;
            return written;
        }
        open.bytes += records.len() as u64;
        open.records_bytes += records.len();
        Ok(())
    }

    /// Flushes the appended records. After a failure, only [`Self::replace`] can continue, because
    /// the kernel may have dropped them.
    fn flush(&mut self) -> io::Result<()> {
        if let Some(open) = self.open.take() {
            open.file.sync_data()?;
            self.open = Some(open);
        }
        Ok(())
    }

    /// Replaces the stored replica with this database.
    ///
    /// # Errors
    /// When the write fails. Previously stored data is intact, and the next call retries.
    #[expect(clippy::disallowed_methods, reason = "keeps the previous file")]
    pub fn replace(&mut self, database: &Database) -> io::Result<()> {
        self.open = None;
        let bytes = file::encode_snapshot(database);
        let new = files::with_suffix(&self.path, "new");
        let written = write_new(&new, &bytes);
        if written.is_err() {
            // Remove the partly written file, because disk space is already short.
            drop(std::fs::remove_file(&new));
        }
        let file = written?;
        ignore_missing(std::fs::rename(&self.path, previous_file_path(&self.path)))?;
        std::fs::rename(&new, &self.path)?;
        files::sync_parent_dir(&self.path)?;
        self.open = Some(OpenFile {
            file,
            bytes: bytes.len() as u64,
            snapshot_bytes: bytes.len(),
            records_bytes: 0,
        });
        Ok(())
    }

    /// Renames the replica because it has changes that the cluster does not have. The next write
    /// starts a new file.
    ///
    /// # Errors
    /// When the file cannot be renamed.
    pub fn set_aside(&mut self, why: &str) -> io::Result<Option<StoreNotice>> {
        self.open = None;
        if !self.path.try_exists()? {
            return Ok(None);
        }
        let path = files::set_aside(&self.path, "apart")?;
        let why = why.to_owned();
        Ok(Some(StoreNotice::SetAside { path, why }))
    }

    /// Replaces the list of lost changes, or deletes it.
    fn store_lost_changes(&self, list: Option<&[u8]>) -> io::Result<()> {
        let path = self.path.with_file_name(LOST_CHANGES_FILE);
        match list {
            Some(list) => files::replace(&path, 0o600, list),
            None if path.try_exists()? => {
                std::fs::remove_file(&path)?;
                files::sync_parent_dir(&path)
            }
            None => Ok(()),
        }
    }
}

fn previous_file_path(path: &Path) -> PathBuf {
    files::with_suffix(path, "last")
}

fn write_new(path: &Path, bytes: &[u8]) -> io::Result<File> {
    let mut file = create_for(Readers::Owner, path)?;
    file.write_all(bytes)?;
    // Without this sync, a power loss after the rename could leave an empty file, and so no
    // replica.
    file.sync_all()?;
    Ok(file)
}

/// Reads the replica in this directory without modifying anything. Returns `None` if there is no
/// usable one.
///
/// # Errors
/// When the file cannot be read.
pub(crate) fn peek_replica(
    dir: &Path,
    cluster: Option<ClusterId>,
) -> io::Result<Option<DatabaseReplica>> {
    let bytes = files::read(&dir.join(FILE), Frames::BYTES_MAX)?;
    Ok(bytes.and_then(|bytes| read(&bytes, cluster).ok()))
}

/// Loads a file, and sets it aside if it is unusable. Returns `None` if it is missing or unusable.
fn load_or_set_aside(
    path: &Path,
    cluster: Option<ClusterId>,
    notices: &mut Vec<StoreNotice>,
) -> io::Result<Option<DatabaseReplica>> {
    let bytes = match files::read(path, Frames::BYTES_MAX) {
        Ok(None) => return Ok(None),
        Ok(Some(bytes)) => Ok(bytes),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(error.to_string()),
        Err(error) => return Err(error),
    };
    let read = bytes.and_then(|bytes| read(&bytes, cluster).map_err(|why| why.to_string()));
    match read {
        Ok(replica) => Ok(Some(replica)),
        Err(why) => {
            let path = files::set_aside(path, "unusable")?;
            notices.push(StoreNotice::SetAside { path, why });
            Ok(None)
        }
    }
}
