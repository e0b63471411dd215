//! The table of commands, in memory that a program shares with its guard.
//!
//! ```text
//!   a row:  times of the last freeze and silence │ checksum │ record as JSON, padded with spaces
//!           written by the guard                 │ written by the program
//! ```
//!
//! The checksum lets the guard detect a torn read and retry. Both ends are the same program file,
//! so the format has no version.

use super::super::cgroup::Cgroup;
use super::super::message::nanoseconds;
use super::super::processes::Process;
use nix::sys::memfd::{MFdFlags, memfd_create};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

const ROW_BYTES: usize = 2048;
const NUMBER_BYTES: usize = size_of::<u64>();
const FREEZE_OFFSET: usize = 0;
const SILENCE_OFFSET: usize = NUMBER_BYTES;
const CHECKSUM_OFFSET: usize = 2 * NUMBER_BYTES;
const RECORD_BYTES: usize = ROW_BYTES - CHECKSUM_OFFSET - NUMBER_BYTES;

/// Maximum length of a path as JSON, in bytes. The other fields always fit beside two paths.
const PATH_BYTES_MAX: usize = (RECORD_BYTES - 500) / 2;

/// Maximum number of attempts to read a row. A concurrent write finishes long before the attempts
/// run out.
const READ_ATTEMPTS_MAX: usize = 100;

/// What the guard knows about one command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    /// A number that no other command of this program has.
    pub(super) number: u64,
    /// The keeper, once it has been started.
    pub(super) keeper: Option<Process>,
    pub(super) cgroup: Option<CgroupId>,
    /// The file that describes what the command has on the host besides its processes.
    pub(super) resource: Option<FileId>,
    /// The deadline, on CLOCK_BOOTTIME.
    pub(super) until: Duration,
    /// The time between SIGTERM and SIGKILL, or `None` for a command that is frozen instead.
    pub(super) grace: Option<Duration>,
}

/// A cgroup, as opposed to a later one of the same name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct CgroupId {
    directory: String,
    inode: u64,
}

impl CgroupId {
    /// Identifies a cgroup. Returns `None` if it is gone, or if no row can hold its path.
    pub(super) fn of(cgroup: &Cgroup) -> Option<Self> {
        let directory = path_for_row(cgroup.directory())?;
        let inode = fs::metadata(&directory).ok()?.ino();
        Some(Self { directory, inode })
    }

    /// Returns the cgroup, if it still exists.
    pub(super) fn find(&self) -> Option<Cgroup> {
        let is_same = fs::metadata(&self.directory).ok()?.ino() == self.inode;
        is_same.then(|| Cgroup::at(self.directory.clone().into()))
    }
}

/// A file that is written once, as opposed to a later one of the same name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct FileId {
    path: String,
    inode: u64,
    /// Some file systems reuse an inode at once.
    written_at: SystemTime,
}

impl FileId {
    /// Identifies a file. Returns `None` if it is gone, or if no row can hold its path.
    pub(super) fn of(path: &Path) -> Option<Self> {
        let found = fs::metadata(path).ok()?;
        Some(Self {
            path: path_for_row(&std::path::absolute(path).ok()?)?,
            inode: found.ino(),
            written_at: found.modified().ok()?,
        })
    }

    /// Returns the file's path, if it still exists.
    pub(super) fn find(&self) -> Option<&Path> {
        let path = Path::new(&self.path);
        (Self::of(path)? == *self).then_some(path)
    }
}

fn path_for_row(path: &Path) -> Option<String> {
    let path = path.to_str()?;
    (serde_json::to_vec(path).ok()?.len() <= PATH_BYTES_MAX).then(|| path.to_owned())
}

/// A handle to the table.
#[derive(Debug)]
pub(super) struct Table(File);

impl Table {
    pub(super) fn new() -> io::Result<Self> {
        Ok(memfd_create(c"commands", MFdFlags::MFD_CLOEXEC)?.into())
    }

    /// Fills or empties a row.
    pub(super) fn write(&self, index: usize, record: Option<&Record>) -> io::Result<()> {
        let mut text = serde_json::to_vec(&record)?;
        text.resize(RECORD_BYTES, b' ');
        let bytes = [&checksum(&text)[..], &text].concat();
        self.0.write_all_at(&bytes, offset(index, CHECKSUM_OFFSET))
    }

    /// Returns the records with their rows, and whether every row could be read.
    pub(super) fn read(&self) -> (Vec<(usize, Record)>, bool) {
        let bytes = self.0.metadata().map(|found| found.len());
        let (mut records, mut is_complete) = (Vec::new(), bytes.is_ok());
        let bytes = bytes.unwrap_or(0);
        for index in (0..).take_while(|index| offset(*index, 0) < bytes) {
            let record = (0..READ_ATTEMPTS_MAX).find_map(|_| self.read_row(index).ok());
            is_complete &= record.is_some();
            records.extend(record.flatten().map(|record| (index, record)));
        }
        (records, is_complete)
    }

    fn read_row(&self, index: usize) -> io::Result<Option<Record>> {
        let mut bytes = [0; NUMBER_BYTES + RECORD_BYTES];
        (self.0).read_exact_at(&mut bytes, offset(index, CHECKSUM_OFFSET))?;
        let (sum, text) = bytes.split_at(NUMBER_BYTES);
        if sum != checksum(text) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(serde_json::from_slice(text)?)
    }

    /// Records that the guard has frozen the command of a row at `at`.
    pub(super) fn record_freeze(&self, index: usize, at: Duration) -> io::Result<()> {
        self.write_time(offset(index, FREEZE_OFFSET), at)
    }

    /// Records that the guard has finished an attempt to hide the resource of a row at `at`.
    pub(super) fn record_silence(&self, index: usize, at: Duration) -> io::Result<()> {
        self.write_time(offset(index, SILENCE_OFFSET), at)
    }

    /// Returns when the guard last froze a command of this row, or zero.
    pub(super) fn frozen_at(&self, index: usize) -> Option<Duration> {
        self.read_time(offset(index, FREEZE_OFFSET))
    }

    /// Returns when the guard last hid a resource of this row, or zero.
    pub(super) fn silenced_at(&self, index: usize) -> Option<Duration> {
        self.read_time(offset(index, SILENCE_OFFSET))
    }

    fn write_time(&self, offset: u64, at: Duration) -> io::Result<()> {
        self.0.write_all_at(&nanoseconds(at).to_be_bytes(), offset)
    }

    fn read_time(&self, offset: u64) -> Option<Duration> {
        let mut bytes = [0; NUMBER_BYTES];
        self.0.read_exact_at(&mut bytes, offset).ok()?;
        Some(Duration::from_nanos(u64::from_be_bytes(bytes)))
    }
}

impl From<OwnedFd> for Table {
    fn from(memory: OwnedFd) -> Self {
        Self(memory.into())
    }
}

impl AsRawFd for Table {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

fn offset(index: usize, within_row: usize) -> u64 {
    (index * ROW_BYTES + within_row) as u64
}

fn checksum(text: &[u8]) -> [u8; NUMBER_BYTES] {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    hasher.hash_one(text).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_record_fits_and_a_torn_row_hides_no_other() {
        let record = Record {
            number: u64::MAX,
            keeper: Process::of(nix::unistd::Pid::this()),
            cgroup: Some(CgroupId {
                directory: "x".repeat(PATH_BYTES_MAX),
                inode: u64::MAX,
            }),
            resource: Some(FileId {
                path: "x".repeat(PATH_BYTES_MAX),
                inode: u64::MAX,
                written_at: SystemTime::UNIX_EPOCH + Duration::new(u64::MAX / 4, 999_999_999),
            }),
            until: Duration::MAX,
            grace: Some(Duration::MAX),
        };
        let table = Table::new().unwrap();
        for (index, row) in [Some(&record), None, Some(&record)].into_iter().enumerate() {
            table.write(index, row).unwrap();
        }
        table.record_freeze(2, Duration::from_secs(7)).unwrap();
        table.record_silence(2, Duration::from_secs(8)).unwrap();
        assert_eq!(table.frozen_at(2), Some(Duration::from_secs(7)));
        assert_eq!(table.silenced_at(2), Some(Duration::from_secs(8)));
        let both = vec![(0, record.clone()), (2, record.clone())];
        assert_eq!(table.read(), (both, true));
        table.0.write_all_at(b"2", offset(0, 38)).unwrap();
        assert_eq!(table.read(), (vec![(2, record)], false));
    }
}
