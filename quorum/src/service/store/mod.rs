//! A node's own copy of the database, for the time when nobody else is there.
//!
//! ```text
//!   database        mark, snapshot, then the transactions since, each with its length and checksum
//!   database.last   the file before it
//! ```
//!
//! Nothing waits for the disk here: a grant names the life of a service, so a copy that is older than it could be does no
//! harm. A crash of the host costs the transactions that the kernel had not written.
//!
//! Invariants:
//! * a file is replaced by a whole one, by rename, and the one before it is kept;
//! * a file that cannot be used is renamed and told, and never deleted;
//! * a full file system costs room for news, and nothing that is there.

mod file;
mod writer;

pub use file::{Unusable, read};
pub use writer::StoreWriter;
// The name under which it was released.
#[doc(hidden)]
pub use writer::StoreWriter as Keeper;

use super::files;
use file::Frames;
use quorum_core::database::Database;
use quorum_core::ids::ClusterId;
use quorum_core::update::{Copy, Record};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The name of the file.
const FILE: &str = "database";

/// Others have no business in it: parameters of resources may stand there.
const MODE: u32 = 0o600;

/// When the transactions take more than this and more than the snapshot, a new snapshot is written. To read so many takes a
/// fraction of a second, and a busy cluster writes a snapshot each second at most.
const RECORDS_BYTES: usize = 4 * 1024 * 1024;

/// Something out of the ordinary about the copy.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StoreNotice {
    /// A file could not be used, and was renamed.
    SetAside {
        /// Its name now.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// The last good copy takes the place of a damaged one: the last changes have to come from another node.
    OlderCopy,
    /// The copy on this node's disk is not up to date. It is tried again.
    NotKept {
        /// Which file.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// It is up to date again.
    KeptAgain,
}

/// The files of a node's copy.
#[derive(Debug)]
pub struct Store {
    path: PathBuf,
    /// The file that transactions are appended to; none when it has to be written anew first.
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    file: File,
    bytes: u64,
    snapshot_bytes: usize,
    records_bytes: usize,
}

impl Store {
    /// Reads the copy in this folder. A copy of another cluster than `cluster`, where that is known, is set aside.
    ///
    /// # Errors
    /// When the folder cannot be used at all. Damaged files are notices.
    pub fn open(
        folder: &Path,
        cluster: Option<ClusterId>,
    ) -> io::Result<(Self, Copy, Vec<StoreNotice>)> {
        std::fs::create_dir_all(folder)?;
        let path = folder.join(FILE);
        let mut notices = Vec::new();
        let mut copy = use_file(&path, cluster, &mut notices)?;
        if copy.is_none() {
            // A crash between two renames leaves only the file before, too.
            copy = use_file(&last(&path), cluster, &mut notices)?;
            if copy.is_some() && !notices.is_empty() {
                notices.push(StoreNotice::OlderCopy);
            }
        }
        let store = Self { path, open: None };
        Ok((store, copy.unwrap_or_default(), notices))
    }

    /// Keeps what has come, in its order; `database` is the copy that has it already.
    ///
    /// # Errors
    /// Why it is not kept. What was kept before is, and the next call tries again.
    pub fn keep(&mut self, records: &[Record], database: &Database) -> io::Result<()> {
        let records = file::records(records);
        let fits = self.open.as_ref().is_some_and(|open| {
            open.records_bytes + records.len() <= RECORDS_BYTES.max(open.snapshot_bytes)
        });
        if !fits {
            return self.replace(database);
        }
        let Some(open) = &mut self.open else {
            return Ok(());
        };
        let written = open.file.write_all(&records);
        if written.is_err() {
            // A record that is there in part would hide those behind it.
            let whole = open.file.set_len(open.bytes);
            self.open = None;
            whole?;
            return written;
        }
        open.bytes += records.len() as u64;
        open.records_bytes += records.len();
        Ok(())
    }

    /// Keeps the whole database in place of what is there.
    ///
    /// # Errors
    /// Why it is not kept. What was kept before is, and the next call tries again.
    pub fn replace(&mut self, database: &Database) -> io::Result<()> {
        self.open = None;
        let bytes = file::snapshot(database);
        let new = files::beside(&self.path, "new");
        let written = write_new(&new, &bytes);
        if written.is_err() {
            // What is half written takes the room that was missing.
            drop(std::fs::remove_file(&new));
        }
        let file = written?;
        match std::fs::rename(&self.path, last(&self.path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        std::fs::rename(&new, &self.path)?;
        self.open = Some(Open {
            file,
            bytes: bytes.len() as u64,
            snapshot_bytes: bytes.len(),
            records_bytes: 0,
        });
        Ok(())
    }

    /// Renames the copy: it has what the cluster has not. The next one begins anew.
    ///
    /// # Errors
    /// When it cannot be renamed.
    pub fn set_aside(&mut self, why: &str) -> io::Result<Option<StoreNotice>> {
        self.open = None;
        if !self.path.try_exists()? {
            return Ok(None);
        }
        let path = files::set_aside(&self.path, "apart")?;
        let why = why.to_owned();
        Ok(Some(StoreNotice::SetAside { path, why }))
    }
}

fn last(path: &Path) -> PathBuf {
    files::beside(path, "last")
}

fn write_new(path: &Path, bytes: &[u8]) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(MODE)
        .open(path)?;
    file.write_all(bytes)?;
    // Of a rename without this a power cut can leave an empty file, and no copy at all.
    file.sync_all()?;
    Ok(file)
}

/// The copy in this folder, for whoever only looks; none when there is none that can be used.
///
/// # Errors
/// When the file cannot be read.
pub(super) fn look(folder: &Path, cluster: Option<ClusterId>) -> io::Result<Option<Copy>> {
    let bytes = files::read(&folder.join(FILE), Frames::BYTES_MAX)?;
    Ok(bytes.and_then(|bytes| read(&bytes, cluster).ok()))
}

/// What is in a file; one that cannot be used is set aside. None when there is nothing.
fn use_file(
    path: &Path,
    cluster: Option<ClusterId>,
    notices: &mut Vec<StoreNotice>,
) -> io::Result<Option<Copy>> {
    let bytes = match files::read(path, Frames::BYTES_MAX) {
        Ok(None) => return Ok(None),
        Ok(Some(bytes)) => Ok(bytes),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => Err(error.to_string()),
        Err(error) => return Err(error),
    };
    let read = bytes.and_then(|bytes| read(&bytes, cluster).map_err(|why| why.to_string()));
    match read {
        Ok(copy) => Ok(Some(copy)),
        Err(why) => {
            let path = files::set_aside(path, "unusable")?;
            notices.push(StoreNotice::SetAside { path, why });
            Ok(None)
        }
    }
}
