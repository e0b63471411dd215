//! The two views of a logical unit that a log can use: one for its owner, and one for readers.

use super::failure::{Cause, Failure};
use super::identity::{self, SILENCE_MAX};
use super::path::LunPath;
use super::{Lun, READ_PAUSE, lock};
use crate::arbiter::{Fenced, Ownership};
use crate::host::now;
use qlog::Storage;
use quorum_protocol::tenancy::DiskAccessRight;
use scsi::device::Data;
use scsi::wire::cdb::{Access, BlockRange, Command};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A logical unit, read only.
#[derive(Clone, Debug)]
pub struct LunReader(pub(super) Lun);

/// A logical unit that its owner can write.
#[derive(Clone, Debug)]
pub struct LunStorage {
    lun: Lun,
    right: AccessRight,
    /// Set when a command has failed, after which nothing more is sent.
    has_failed: Arc<AtomicBool>,
    /// Whether the next flush can be skipped. A disk hosted by `qctl` flushes before it
    /// acknowledges a write.
    is_flushed: Arc<AtomicBool>,
    /// The path of the writes since the last flush.
    unflushed_on: Arc<Mutex<Option<Arc<LunPath>>>>,
    /// Whether the lost writes of earlier storages can no longer land.
    is_behind_barrier: Arc<AtomicBool>,
    /// When the last write or flush ended. Before the first, the log itself identifies the unit.
    written_at: Arc<Mutex<Option<Instant>>>,
}

#[derive(Clone, Debug)]
pub(super) enum AccessRight {
    Owned(Ownership),
    Unfenced,
}

impl AccessRight {
    /// Checks that this node owns the disk, and shortens `timeout` to end before that ownership
    /// expires.
    fn limit_timeout(&self, timeout: Duration) -> io::Result<Duration> {
        let Self::Owned(ownership) = self else {
            return Ok(timeout);
        };
        ownership.check_reservation().map_err(fenced_error)?;
        Ok(timeout.min(ownership.proved_until().saturating_since(now())))
    }

    /// Returns whether a write needs no query, because a round has just found this node's
    /// reservation.
    fn vouches_for_unit(&self) -> bool {
        let Self::Owned(ownership) = self else {
            return false;
        };
        now() < ownership.last_proof() + SILENCE_MAX
    }

    /// Keeps a read back while a reservation check is overdue, which is from half the age at which
    /// its proof expires. On a slow disk, a read between each two commands would make it too late.
    pub(super) fn yield_to_overdue_round(&self) {
        let Self::Owned(ownership) = self else {
            return;
        };
        let (proof, at) = (ownership.last_proof(), now());
        let validity = ownership.proved_until().saturating_since(proof);
        while at >= proof + validity / 2
            && now() + READ_PAUSE < proof + validity * 9 / 10
            && ownership.last_proof() == proof
            && matches!(ownership.access_right(), DiskAccessRight::Proved { .. })
        {
            std::thread::sleep(READ_PAUSE / 4);
        }
    }

    /// Waits for the arbiter's next successful reservation check, which a slow read on the same
    /// session may have delayed. Returns `false` if ownership expires first, or if the disk must be
    /// reserved again.
    pub(super) fn wait_for_next_proof(&self) -> bool {
        let Self::Owned(ownership) = self else {
            return true;
        };
        let seen = ownership.proved_until();
        while matches!(ownership.access_right(), DiskAccessRight::Proved { .. }) {
            if ownership.proved_until() > seen {
                return true;
            }
            std::thread::sleep(READ_PAUSE);
        }
        false
    }
}

fn fenced_error(why: Fenced) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

impl LunStorage {
    pub(super) fn new(lun: Lun, right: AccessRight) -> Self {
        Self {
            lun,
            right,
            has_failed: Arc::default(),
            is_flushed: Arc::default(),
            unflushed_on: Arc::default(),
            is_behind_barrier: Arc::default(),
            written_at: Arc::default(),
        }
    }

    fn check_not_failed(&self) -> io::Result<()> {
        if self.has_failed.load(Ordering::Acquire) {
            let why = "an earlier command returned a unit attention or an error; ownership and the log \
                must be verified first";
            return Err(io::Error::new(io::ErrorKind::NotConnected, why));
        }
        Ok(())
    }

    /// Runs `act` unless an earlier command failed, and disables the storage if `act` fails.
    fn run_unless_failed(&self, act: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let _writing = lock(&self.lun.shared.writing);
        self.check_not_failed()?;
        act().inspect_err(|_| self.has_failed.store(true, Ordering::Release))
    }

    fn choose_path(&self) -> io::Result<Arc<LunPath>> {
        let check_right = || self.right.limit_timeout(Duration::ZERO).map(drop);
        self.lun.paths().choose_for_writing(check_right)
    }

    /// Keeps the owner from reading a log that a lost write may still change.
    fn wait_for_barrier(&self) -> io::Result<()> {
        if !self.is_behind_barrier.load(Ordering::Acquire) {
            self.run_unless_failed(|| self.choose_path().map(drop))?;
            self.is_behind_barrier.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Returns the path for the next write or flush. It can change only after a flush.
    fn path_for_writing(&self) -> io::Result<Arc<LunPath>> {
        let mut unflushed_on = lock(&self.unflushed_on);
        match &*unflushed_on {
            None => Ok(Arc::clone(unflushed_on.insert(self.choose_path()?))),
            Some(path) if self.lun.paths().may_write(path) => Ok(Arc::clone(path)),
            Some(path) => {
                let why = format!("{} was lost between a write and its flush", path.name);
                Err(io::Error::new(io::ErrorKind::NotConnected, why))
            }
        }
    }

    /// Converts the failure of a write or flush, and makes the next storage prefer another path.
    fn on_failure(&self, path: &LunPath, failure: Failure) -> io::Error {
        if failure.cause.may_be_the_path() {
            self.lun.paths().avoid(path);
        }
        let error = io::Error::from(failure);
        if self.lun.paths().count() == 1 {
            return error;
        }
        io::Error::new(error.kind(), format!("{}: {error}", path.name))
    }

    fn may_repeat(&self, path: &LunPath) -> bool {
        self.right.limit_timeout(Duration::ZERO).is_ok() && self.lun.paths().may_write(path)
    }

    fn flush_all(&self) -> io::Result<()> {
        let path = self.path_for_writing()?;
        *lock(&self.unflushed_on) = None;
        let mut device = path.acquire();
        let timeout = self.right.limit_timeout(self.lun.shared.timeout)?;
        if self.is_flushed.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        let command = Command::SynchronizeCache {
            range: BlockRange::new(0, 0),
            immediate: false,
        };
        let (name, cdb) = (command.name(), command.cdb());
        let sent = device.send_while(name, &cdb, Data::None, timeout, || self.may_repeat(&path));
        sent.map_err(|failure| self.on_failure(&path, failure))?;
        path.record_ready();
        *lock(&self.written_at) = Some(Instant::now());
        Ok(())
    }

    fn recognise_after_silence(&self, path: &LunPath) -> io::Result<()> {
        let shared = &*self.lun.shared;
        let was_silent = lock(&self.written_at).is_some_and(|at| at.elapsed() >= SILENCE_MAX);
        match &shared.wwid {
            Some(wwid) if was_silent && shared.may_be_swapped && !self.right.vouches_for_unit() => {
                identity::recognise(path, wwid, self.right.limit_timeout(shared.timeout)?)
                    .map_err(|failure| self.on_failure(path, failure))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn write(&self, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
        let shared = &*self.lun.shared;
        self.lun.check_range(offset, bytes.len())?;
        let path = self.path_for_writing()?;
        self.recognise_after_silence(&path)?;
        let mut device = path.acquire();
        while !bytes.is_empty() {
            let step = lock(&shared.writes).bytes().min(bytes.len());
            let (piece, rest) = bytes.split_at(step);
            let timeout = self.right.limit_timeout(shared.timeout)?;
            let (range, access) = (self.lun.blocks(offset, step), Access::default());
            let command = Command::Write { range, access };
            let (name, cdb, began) = (command.name(), command.cdb(), Instant::now());
            let may_repeat = || self.may_repeat(&path);
            if let Err(failure) =
                device.send_while(name, &cdb, Data::Out(piece), timeout, may_repeat)
            {
                // A write above the unit's transfer limit was not executed.
                if failure.cause == Cause::InvalidField
                    && lock(&shared.writes).shrink_after_refusal(step, shared.transfer_bytes_min())
                {
                    continue;
                }
                // No other write is retried. Smaller ones are used once the log has been reopened.
                if failure.cause == Cause::TimedOut {
                    lock(&shared.writes).shrink_after_timeout(step);
                }
                return Err(self.on_failure(&path, failure));
            }
            lock(&shared.writes).record_transfer(step, began.elapsed());
            self.is_flushed.store(shared.is_hosted, Ordering::Release);
            (offset, bytes) = (offset + step as u64, rest);
        }
        *lock(&self.written_at) = Some(Instant::now());
        Ok(())
    }
}

impl Storage for LunStorage {
    fn region_bytes(&self) -> u64 {
        self.lun.bytes()
    }

    fn block_bytes(&self) -> u32 {
        self.lun.shared.block_bytes
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.check_not_failed()?;
        self.wait_for_barrier()?;
        let read = self.lun.read(offset, buffer, Some(&self.right));
        read.inspect_err(|error| {
            self.lun
                .last_write_is_readable
                .store(true, Ordering::Release);
            // A medium error does not mean that the reservation is lost, and the log can skip the
            // damaged block.
            if error.kind() != io::ErrorKind::InvalidData {
                self.has_failed.store(true, Ordering::Release);
            }
        })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.run_unless_failed(|| self.write(offset, bytes))
    }

    fn flush(&self) -> io::Result<()> {
        self.run_unless_failed(|| self.flush_all())
    }

    fn write_all_durable(&self, writes: &[(u64, &[u8])]) -> io::Result<()> {
        let mut can_be_read = false;
        let write = |(offset, bytes): &(u64, &[u8])| {
            self.write_at(*offset, bytes)?;
            can_be_read = true;
            Ok(())
        };
        let written = writes.iter().try_for_each(write);
        let durable = written.and_then(|()| self.flush());
        if durable.is_err() && can_be_read {
            self.lun
                .last_write_is_readable
                .store(true, Ordering::Release);
        }
        durable
    }

    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        self.lun.read_from_cache(offset, buffer)
    }
}

impl Storage for LunReader {
    fn region_bytes(&self) -> u64 {
        self.0.bytes()
    }

    fn block_bytes(&self) -> u32 {
        self.0.shared.block_bytes
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, buffer, None)
    }

    fn remember(&self, read: Vec<(u64, Vec<u8>)>) {
        *self.0.lock_read_cache() = read;
    }

    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        self.0.read_from_cache(offset, buffer)
    }

    fn write_at(&self, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn flush(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
