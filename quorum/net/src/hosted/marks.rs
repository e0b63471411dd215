//! Marks are copies of a disk's change count, stored outside the disk's file. They reveal when the
//! file has been overwritten in place with an older version.
//!
//! | directory | written | reveals a restore of |
//! |---|---|---|
//! | state | after every change | the file alone |
//! | run | after every change | the whole state directory, until the next boot |
//! | config | at every start | the whole state directory to a time before that start |
//!
//! An external copy of the change count is written only after the disk's backing file has been
//! flushed with that count. The copy may lag after a power loss, but is never ahead. A crash is
//! therefore never mistaken for a restore.

use crate::files;
use quorum_arbiter::host::node_files::Places;
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const COUNT_FILE_NAME: &str = "quorum-disk.count";

const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// Copies of a disk's change count ("marks"), stored outside its backing file. While this value
/// exists, no other process can serve the backing file.
#[derive(Debug)]
pub(super) struct ChangeCountMarks {
    wwid: String,
    frequent: [File; 2],
    at_start: PathBuf,
    /// The highest count that is known to have been flushed.
    count: u64,
}

/// Locks the file, with retries: an exiting service still holds the lock briefly after it has
/// stopped responding.
fn lock(path: &Path) -> io::Result<File> {
    lock_file::take(path, Sharing::Exclusive, LOCK_TIMEOUT).map_err(|why| {
        match why.kind() == io::ErrorKind::WouldBlock {
            true => io::Error::other(format!(
                "another process is already serving the disk: {why}"
            )),
            false => why,
        }
    })
}

impl ChangeCountMarks {
    pub(super) fn open(places: &Places, wwid: &str) -> io::Result<Self> {
        let frequent = [
            lock(&places.state.join(COUNT_FILE_NAME))?,
            lock_file::open(&places.run.join(COUNT_FILE_NAME))?,
        ];
        let dirs = [&places.state, &places.run, &places.config];
        let counts = dirs.map(|dir| read_mark(&dir.join(COUNT_FILE_NAME), wwid));
        Ok(Self {
            wwid: wwid.to_owned(),
            frequent,
            at_start: places.config.join(COUNT_FILE_NAME),
            count: counts.into_iter().flatten().max().unwrap_or(0),
        })
    }

    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    /// Records the change count at which the disk's backing file was flushed. The count is also
    /// stored outside the file; if such a write fails, that location keeps its older value.
    pub(super) fn advance(&mut self, count: u64) {
        if count > self.count {
            self.count = count;
            for file in &self.frequent {
                let _lags = file.write_all_at(self.format_line().as_bytes(), 0);
            }
        }
    }

    /// Like `advance`, but also writes the copy of the change count that is updated only at server
    /// startup.
    pub(super) fn advance_at_startup(&mut self, count: u64) {
        self.advance(count);
        let _read_only = files::replace(&self.at_start, 0o644, self.format_line().as_bytes());
    }

    fn format_line(&self) -> String {
        format!("{} {:020}\n", self.wwid, self.count)
    }
}

fn read_mark(path: &Path, wwid: &str) -> Option<u64> {
    let text = String::from_utf8(files::read(path, 256).ok()??).ok()?;
    text.strip_prefix(wwid)?.trim().parse().ok()
}
