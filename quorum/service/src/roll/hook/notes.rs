//! The notes of a node's work in rolls, and the lock that shows whether a command is running.
//!
//! Notes are read and written only under the lock. A runner holds it from before its first note
//! until after its last, so a reader that finds no outcome knows that none will follow.

use quorum_arbiter::host::node_files::Places;
use quorum_core::roll::Outcome;
use quorum_core::roll::runner::Note;
use quorum_net::files;
use scsi::host::lock_file;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

/// Maximum size of a note, in bytes.
const NOTE_BYTES_MAX: u64 = 64 * 1024;

/// The number of earlier notes that are kept. A replica can lose its newest records in a power
/// loss, and then shows an earlier stage again.
const EARLIER_NOTES_MAX: usize = 32;

/// Returns the directory with the notes and the output of rolls.
pub(super) fn directory(places: &Places) -> PathBuf {
    places.state.join("roll")
}

/// Creates that directory if necessary, for this user alone, and returns it.
pub(super) fn create_directory(places: &Places) -> io::Result<PathBuf> {
    let dir = directory(places);
    DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
    Ok(dir)
}

/// Exclusive access to the notes.
pub(super) struct Notes {
    dir: PathBuf,
    lock: File,
}

impl Notes {
    /// Waits for the lock.
    pub(super) fn lock(places: &Places) -> io::Result<Self> {
        let notes = Self::open(places)?;
        notes.lock.lock()?;
        Ok(notes)
    }

    /// Takes the lock, or returns `None` if a command is running.
    pub(super) fn try_lock(places: &Places) -> io::Result<Option<Self>> {
        let notes = Self::open(places)?;
        match notes.lock.try_lock() {
            Ok(()) => Ok(Some(notes)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(why)) => Err(why),
        }
    }

    fn open(places: &Places) -> io::Result<Self> {
        let dir = create_directory(places)?;
        let lock = lock_file::open(&dir.join("lock"))?;
        Ok(Self { dir, lock })
    }

    /// Returns an empty file whose holder keeps the lock if this process is killed.
    pub(super) fn share_lock(&self) -> io::Result<File> {
        self.lock.try_clone()
    }

    pub(super) fn read(&self, id: &str) -> io::Result<Option<Note>> {
        let bytes = files::read(&self.path(id), NOTE_BYTES_MAX)?;
        let note = bytes.map(|bytes| minicbor::decode(&bytes)).transpose();
        note.map_err(|why| io::Error::other(format!("the note {id} is damaged: {why}")))
    }

    /// Writes a note durably.
    pub(super) fn write(&self, id: &str, boot: &str, outcome: Option<Outcome>) -> io::Result<()> {
        let (boot, path) = (boot.to_owned(), self.path(id));
        let bytes = minicbor::to_vec(Note { boot, outcome });
        let bytes = bytes.map_err(|why| io::Error::other(why.to_string()))?;
        if !path.try_exists()? {
            self.remove_oldest()?;
        }
        files::replace(&path, 0o600, &bytes)?;
        files::sync_parent_dir(&self.dir)
    }

    fn remove_oldest(&self) -> io::Result<()> {
        let mut notes = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if path.extension().is_some_and(|it| it == "note") {
                notes.push((path.metadata()?.modified()?, path));
            }
        }
        notes.sort();
        let mut oldest = notes.iter().rev().skip(EARLIER_NOTES_MAX);
        oldest.try_for_each(|(_, path)| fs::remove_file(path))
    }

    fn path(&self, id: &str) -> PathBuf {
        self.dir.join(format!("{id}.note"))
    }
}

impl Drop for Notes {
    fn drop(&mut self) {
        // Closing is not enough, because a daemon that the command started may share the lock.
        let _unlocked = self.lock.unlock();
    }
}
