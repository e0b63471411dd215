//! The host's record of a write that may still land, which outlives the process that sent it.
//!
//! A writer locks the file and notes the wait that a loss would need. It removes the note once the
//! controller has responded. A note without a lock therefore means a lost write: the kernel has
//! cancelled it, or its process has died, which it cannot do inside the ioctl. The first process to
//! find such a note turns it into the time at which the wait ends.
//!
//! ```text
//! 0  wait in ms, if a write is unanswered    8  end of the last wait, in ms since boot
//! ```
//!
//! Both are little-endian. Programs of different versions share the file.

use crate::host::lock_file;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

const WAIT_AT: u64 = 0;
const END_AT: u64 = 8;

/// What this host's earlier writes can still do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EarlierWrites {
    Finished,
    /// A process is still waiting for a response.
    InFlight,
    /// A lost write may land within this time.
    Lost(Duration),
}

/// The record for one host identifier and one namespace.
pub(super) struct WriteRecord {
    pub(super) path: PathBuf,
}

/// A noted write. It counts as lost unless [`Self::finish`] is called.
pub(super) struct NotedWrite(Locked);

/// A locked file. It unlocks explicitly, because a forked child may have a copy of the descriptor.
struct Locked(File);

impl Drop for Locked {
    fn drop(&mut self) {
        let _closing_follows = self.0.unlock();
    }
}

impl WriteRecord {
    /// Reads the record, and starts the wait for a write that turns out to be lost.
    pub(super) fn check(&self, now: impl Fn() -> Duration) -> io::Result<EarlierWrites> {
        let file = match File::options().read(true).write(true).open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(EarlierWrites::Finished);
            }
            opened => opened?,
        };
        if read(&file, WAIT_AT)?.is_zero() {
            return remaining_wait(&file, now());
        }
        match file.try_lock_shared() {
            Ok(()) => start_wait(&Locked(file), now()),
            Err(TryLockError::WouldBlock) => Ok(EarlierWrites::InFlight),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Notes a write that is about to be sent, or returns what stands in its way.
    pub(super) fn note(
        &self,
        wait: Duration,
        now: impl Fn() -> Duration,
    ) -> io::Result<Result<NotedWrite, EarlierWrites>> {
        let file = lock_file::open(&self.path)?;
        let file = match file.try_lock() {
            Ok(()) => Locked(file),
            Err(TryLockError::WouldBlock) => return Ok(Err(EarlierWrites::InFlight)),
            Err(TryLockError::Error(error)) => return Err(error),
        };
        let earlier = start_wait(&file, now())?;
        if earlier != EarlierWrites::Finished {
            return Ok(Err(earlier));
        }
        write(&file.0, WAIT_AT, wait)?;
        Ok(Ok(NotedWrite(file)))
    }
}

impl NotedWrite {
    /// Records that the write can no longer land.
    pub(super) fn finish(self) {
        // A note that stays only causes a needless wait.
        drop(write(&self.0.0, WAIT_AT, Duration::ZERO));
    }
}

fn start_wait(Locked(file): &Locked, now: Duration) -> io::Result<EarlierWrites> {
    let wait = read(file, WAIT_AT)?;
    if !wait.is_zero() {
        write(file, END_AT, now.saturating_add(wait))?;
        write(file, WAIT_AT, Duration::ZERO)?;
    }
    remaining_wait(file, now)
}

fn remaining_wait(file: &File, now: Duration) -> io::Result<EarlierWrites> {
    let left = read(file, END_AT)?.saturating_sub(now);
    Ok(if left.is_zero() {
        EarlierWrites::Finished
    } else {
        EarlierWrites::Lost(left)
    })
}

/// Reads a field, which is zero if it has never been written.
fn read(file: &File, at: u64) -> io::Result<Duration> {
    let mut bytes = [0; 8];
    match file.read_exact_at(&mut bytes, at) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(Duration::ZERO),
        done => done.map(|()| Duration::from_millis(u64::from_le_bytes(bytes))),
    }
}

fn write(file: &File, at: u64, time: Duration) -> io::Result<()> {
    let ms = u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    file.write_all_at(&ms.to_le_bytes(), at)
}
