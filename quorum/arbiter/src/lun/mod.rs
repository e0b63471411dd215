//! The block layer below a log: a raw logical unit, reached through all of its paths.
//!
//! ```text
//!   qlog ──► LunStorage ── ownership.check() ──► a path ──► the disk, which rejects other nodes
//!            LunReader  ── reads only
//! ```
//!
//! Invariants:
//! * a [`LunStorage`] requires an [`Ownership`], and checks it before each write: after its
//!   deadline a write fails, whatever the disk would do;
//! * no write outlives the proof of ownership: its timeout is the proof's remaining time, at most
//!   the command timeout;
//! * a unit attention, an abort or an unanswered write is an error that disables the storage,
//!   because the reservation may be gone. The owner creates a new storage after a clean round, and
//!   verifies the log's tail again. Only the attentions that `attention` lists are harmless;
//! * after an unanswered write, another path writes only once that write can no longer land. An
//!   arbiter from [`crate::arbiter::Arbiter::start_on_disk`] ensures that by fencing the lost path;
//! * a write succeeds only if all its bytes were transferred. It is repeated only if the unit has
//!   not executed it, because the unit was busy, in transition or had a harmless attention, or the
//!   write was too long. A write or flush that ends in ABORTED COMMAND may have been executed in
//!   part, and is not repeated;
//! * a write and its flush use the same path;
//! * a failed read is tried on each path. If none responds, it is retried in smaller pieces for a
//!   limited time, and by an owner only after another clean round;
//! * only MEDIUM ERROR is reported as damage.
//!
//! A write counts as durable only after SYNCHRONIZE CACHE, whatever the unit claims. The Linux
//! target accepts FUA but leaves the write in the cache of a disk without FUA, and it can be
//! configured to report no write cache (WCE 0) over a buffered file. It carries out SYNCHRONIZE
//! CACHE in both cases. The exception is a disk that `qctl` hosts itself, which flushes its whole
//! file before it acknowledges a write.
//!
//! A [`LunReader`] works without owning the disk. A contender uses one to check whether the owner
//! has written a hand-over marker.
//!
//! A log need not occupy the whole unit: [`Lun::part`] selects a range, such as a partition, at
//! whose first byte the log begins.

mod attention;
mod failure;
mod identity;
mod on_disk;
mod pace;
mod path;
mod paths;
mod storage;

pub(crate) use paths::LunPaths;
pub use storage::{LunReader, LunStorage};

use crate::arbiter::Ownership;
use crate::process::threads::lock;
use failure::{Cause, Failure};
use pace::TransferSizer;
use quorum_protocol::arbitration::PathId;
use scsi::device::attentions::ATTENTIONS_MAX;
use scsi::device::{Companion, Data, Device};
use scsi::disk::{AccessMethod, Disk, adapter_transfer_bytes};
use scsi::wire::capacity::{ALLOCATION_LENGTH_16, Capacity16};
use scsi::wire::cdb::{Access, BlockRange, Cdb, Command};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use storage::AccessRight;

/// Maximum size of one write, unless the host adapter states less or the unit refuses it.
pub const TRANSFER_BYTES_MAX: usize = 256 << 10;

/// The smallest transfer limit that a log can work with: one of its own blocks.
const TRANSFER_BYTES_MIN: usize = 4096;

/// Maximum size of one read. If the unit or host adapter has a smaller limit, it is found by trial
/// and error, since a rejected read changes nothing.
pub const READ_BYTES_MAX: usize = 4 << 20;

/// How long a read may go without progress before it fails, if its size cannot be reduced further.
const READ_STALL_MAX: Duration = Duration::from_secs(2);

/// The pause before a read is repeated. An arbiter on the same session gets its turn meanwhile.
const READ_PAUSE: Duration = Duration::from_millis(20);

/// Minimum timeout of the initial capacity query. Ownership does not depend on this query.
const CAPACITY_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum timeout of the first capacity query on each of several paths.
const CAPACITY_FIRST_TIMEOUT: Duration = Duration::from_millis(500);

/// Required alignment, in bytes, when only part of a logical unit is used. A log's writes have at
/// least this size, and they must be aligned on the medium too.
const PART_ALIGN: u64 = 4096;

const READ_CAPACITY: Command = Command::ReadCapacity16 {
    allocation_length: ALLOCATION_LENGTH_16,
};

/// Cached reads, each with its byte offset.
type ReadCache = Vec<(u64, Vec<u8>)>;

/// Block-level read and write access to all or part of a logical unit.
#[derive(Clone)]
pub struct Lun {
    shared: Arc<Shared>,
    /// The byte range on the unit.
    range: Range<u64>,
    /// After a log failure, whether the owner's last write can still be read from the disk.
    last_write_is_readable: Arc<AtomicBool>,
    /// Data that was read ahead for the disk's next owner.
    remembered: Arc<Mutex<ReadCache>>,
}

struct Shared {
    paths: Arc<LunPaths>,
    wwid: Option<String>,
    /// Held during each write and flush, so that at most one write can be lost at a time.
    writing: Mutex<()>,
    block_bytes: u32,
    /// The time limit of each command.
    timeout: Duration,
    is_hosted: bool,
    /// Whether the unit can be replaced without a unit attention. An NVMe controller announces a
    /// changed namespace, and the file of a hosted disk stays open.
    may_be_swapped: bool,
    reads: Mutex<TransferSizer>,
    writes: Mutex<TransferSizer>,
}

impl Shared {
    /// Returns the size below which a transfer is never split.
    fn transfer_bytes_min(&self) -> usize {
        (self.block_bytes as usize).max(TRANSFER_BYTES_MIN)
    }
}

impl std::fmt::Debug for Lun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let block = self.shared.block_bytes;
        let blocks = self.bytes() / u64::from(block);
        write!(f, "{blocks} blocks of {block} bytes")?;
        if self.range.start == 0 {
            return Ok(());
        }
        write!(f, ", starting at byte {}", self.range.start)
    }
}

impl Lun {
    /// Takes the devices of all paths out of `disk`, and queries the unit's size. `timeout` applies
    /// to every later command, but this first query may take longer. To write as the owner, pass
    /// both to [`crate::arbiter::Arbiter::start_on_disk`].
    ///
    /// # Errors
    /// Returns `Unsupported`, with the reason, if the disk cannot hold a log. Also fails if no path
    /// reports the unit's size.
    pub fn on_disk(disk: &mut Disk, timeout: Duration) -> io::Result<Self> {
        Self::on_any_disk(disk, timeout, None)
    }

    /// Like [`Self::on_disk`], but on a single path, without which the log cannot be used.
    ///
    /// # Errors
    /// Fails if the unit does not report its size, or has a block size that a log cannot use.
    pub fn open(device: Box<dyn Device>, timeout: Duration) -> io::Result<Self> {
        Self::open_with(device, timeout, None)
    }

    /// Like [`Self::open`], but uses the longer timeout `hosted` for a disk hosted by `qctl`. The
    /// log of such a disk has its own connection, so log commands cannot delay an arbiter.
    #[doc(hidden)]
    pub fn open_with(
        device: Box<dyn Device>,
        timeout: Duration,
        hosted: Option<Duration>,
    ) -> io::Result<Self> {
        let paths = LunPaths::new([(PathId(0), String::new(), device)], timeout);
        Self::on_paths(paths.expect("there is one device"), None, timeout, hosted)
    }

    fn on_paths(
        paths: LunPaths,
        disk: Option<&Disk>,
        timeout: Duration,
        hosted: Option<Duration>,
    ) -> io::Result<Self> {
        let mut reply = [0; ALLOCATION_LENGTH_16 as usize];
        let moved = read_capacity(&paths, &mut reply, timeout)?;
        let size = Capacity16::parse(&reply[..moved])
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
        if !size.block_bytes.is_power_of_two() || size.block_bytes > 1 << 16 {
            let why = format!(
                "cannot store a log on a logical unit with {}-byte blocks",
                size.block_bytes
            );
            return Err(io::Error::new(io::ErrorKind::Unsupported, why));
        }
        let adapter_bytes = (disk.iter().flat_map(|disk| &disk.paths))
            .filter_map(adapter_transfer_bytes)
            .filter(|bytes| *bytes < TRANSFER_BYTES_MAX)
            .map(|bytes| {
                1 << bytes
                    .max(size.block_bytes as usize)
                    .max(TRANSFER_BYTES_MIN)
                    .ilog2()
            })
            .min();
        let pace = |most: usize| {
            let most = hosted.map_or(adapter_bytes.unwrap_or(most), |_| TRANSFER_BYTES_MAX);
            TransferSizer::new(most, size.block_bytes as usize, timeout)
        };
        let (mut reads, mut writes) = (pace(READ_BYTES_MAX), pace(TRANSFER_BYTES_MAX));
        reads.restart();
        if hosted.is_some() {
            writes.restart();
        }
        let shared = Shared {
            paths: Arc::new(paths),
            wwid: disk.and_then(|disk| disk.identity.wwid.clone()),
            writing: Mutex::default(),
            block_bytes: size.block_bytes,
            timeout: hosted.map_or(timeout, |longer| longer.max(timeout)),
            is_hosted: hosted.is_some(),
            may_be_swapped: hosted.is_none()
                && (disk.iter().flat_map(|disk| &disk.paths))
                    .all(|it| it.way != AccessMethod::Nvme),
            reads: Mutex::new(reads),
            writes: Mutex::new(writes),
        };
        let bytes = size.blocks.saturating_mul(u64::from(size.block_bytes));
        Ok(Self {
            shared: Arc::new(shared),
            range: 0..bytes,
            last_write_is_readable: Arc::default(),
            remembered: Arc::default(),
        })
    }

    /// Returns a byte range, such as a partition, as a unit that cannot access anything outside the
    /// range. Both units share their paths, and each path sends one command at a time.
    ///
    /// # Errors
    /// Returns `InvalidInput` if the range is empty, out of bounds, not made of whole blocks, or
    /// does not begin at a multiple of 4096 bytes.
    pub fn part(&self, range: Range<u64>) -> io::Result<Self> {
        let block = u64::from(self.shared.block_bytes);
        let refuse = |why: String| Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        let Range { start, end } = range;
        if start >= end || end > self.bytes() {
            return refuse(format!(
                "invalid byte range {start} to {end} for a logical unit of {} bytes",
                self.bytes()
            ));
        }
        let align = PART_ALIGN.max(block);
        if !(self.range.start + start).is_multiple_of(align) || !end.is_multiple_of(block) {
            return refuse(format!(
                "byte range {start} to {end} must start at a multiple of {align} and end at a \
                 multiple of {block}"
            ));
        }
        Ok(Self {
            shared: Arc::clone(&self.shared),
            range: self.range.start + start..self.range.start + end,
            last_write_is_readable: Arc::default(),
            remembered: Arc::default(),
        })
    }

    /// Keeps `with` alive in every thread that sends this unit's commands, until the last command
    /// has returned. For a log on an arbiter's nexus, pass [`crate::arbiter::Arbiter::companion`],
    /// so that no other arbiter gets the nexus while a write is in flight.
    pub fn attach_companion(&self, with: Companion) {
        self.paths().attach_companion(&with);
    }

    /// Closes the devices as if all clones were dropped, which a thread that hangs cannot do.
    pub(crate) fn close(&self) {
        self.paths().all().iter().for_each(|path| path.close());
    }

    pub(crate) fn paths(&self) -> &Arc<LunPaths> {
        &self.shared.paths
    }

    /// Returns a read-only storage, which needs no ownership.
    #[must_use]
    pub fn reader(&self) -> LunReader {
        LunReader(self.clone())
    }

    /// Returns a writable storage for the owner.
    #[must_use]
    pub fn owned_by(&self, ownership: Ownership) -> LunStorage {
        // The link may have slowed down, and one long transfer would now cost the disk.
        lock(&self.shared.reads).restart();
        lock(&self.shared.writes).restart();
        self.last_write_is_readable.store(false, Ordering::Release);
        LunStorage::new(self.clone(), AccessRight::Owned(ownership))
    }

    /// After a failure, returns whether the last write can still be read. Only the first failure
    /// since [`Self::owned_by`] counts. The write is readable if the failed command was a read, or
    /// if the first of the write's two copies had already been stored.
    #[must_use]
    pub fn only_a_read_failed(&self) -> bool {
        self.last_write_is_readable.load(Ordering::Acquire)
    }

    /// Returns a writable storage without fencing, to create a log on a disk that no cluster uses
    /// yet. The operator must guarantee that there is no other writer.
    #[must_use]
    pub fn unfenced(&self) -> LunStorage {
        LunStorage::new(self.clone(), AccessRight::Unfenced)
    }

    fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }

    fn lock_read_cache(&self) -> MutexGuard<'_, ReadCache> {
        lock(&self.remembered)
    }

    fn read_from_cache(&self, offset: u64, buffer: &mut [u8]) -> bool {
        let remembered = self.lock_read_cache();
        let found = remembered
            .iter()
            .find(|(at, bytes)| *at == offset && bytes.len() == buffer.len());
        if let Some((_, bytes)) = found {
            buffer.copy_from_slice(bytes);
        }
        found.is_some()
    }

    /// Rejects a range that is out of bounds or not made of whole blocks.
    fn check_range(&self, offset: u64, length: usize) -> io::Result<()> {
        let block = u64::from(self.shared.block_bytes);
        let end = offset.checked_add(length as u64);
        let whole = offset.is_multiple_of(block) && (length as u64).is_multiple_of(block);
        if !whole || end.is_none_or(|end| end > self.bytes()) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    fn blocks(&self, offset: u64, length: usize) -> BlockRange {
        let block = u64::from(self.shared.block_bytes);
        let blocks = u32::try_from(length as u64 / block).expect("a transfer");
        BlockRange::new((self.range.start + offset) / block, blocks)
    }

    fn read(&self, offset: u64, buffer: &mut [u8], right: Option<&AccessRight>) -> io::Result<()> {
        self.check_range(offset, buffer.len())?;
        self.read_in_pieces(buffer, right, |piece| {
            let range = self.blocks(offset + piece.start as u64, piece.len());
            let access = Access::default();
            Command::Read { range, access }.cdb()
        })
    }

    /// Fills the buffer with one read command per piece. Unit attentions are ignored only for a
    /// reader that does not own the disk (`right` is `None`).
    fn read_in_pieces(
        &self,
        buffer: &mut [u8],
        right: Option<&AccessRight>,
        command: impl Fn(Range<usize>) -> Cdb,
    ) -> io::Result<()> {
        let Shared { reads, timeout, .. } = &*self.shared;
        let mut attentions = if right.is_some() { 1 } else { ATTENTIONS_MAX };
        let (mut done, mut progress_at) = (0, Instant::now());
        let mut failed_paths = 0;
        while done < buffer.len() {
            // Read-ahead threads wait here, and then use the transfer size as adjusted by the
            // previous command.
            let path = self.paths().current();
            let mut device = path.acquire();
            if self.paths().current().id != path.id {
                continue;
            }
            if let Some(right) = right {
                right.yield_to_overdue_round();
            }
            let step = lock(reads).bytes().min(buffer.len() - done);
            let (cdb, piece) = (command(done..done + step), &mut buffer[done..done + step]);
            let began = Instant::now();
            let sent = device.send("READ", &cdb, Data::In(piece), *timeout);
            let failure = match sent {
                Ok(moved) if moved == step => {
                    lock(reads).record_transfer(step, began.elapsed());
                    path.record_ready();
                    (done, progress_at) = (done + step, Instant::now());
                    continue;
                }
                Ok(moved) => {
                    self.paths().avoid(&path);
                    let why = format!("READ returned {moved} of {step} bytes");
                    return Err(io::Error::new(io::ErrorKind::NotConnected, why));
                }
                Err(failure) => failure,
            };
            if failure.cause.may_be_the_path() {
                self.paths().avoid(&path);
                failed_paths = (failed_paths + 1) % self.paths().count();
                if failed_paths > 0 {
                    continue;
                }
            }
            match failure.cause {
                Cause::Attention if attentions > 1 => attentions -= 1,
                Cause::InvalidField
                    if lock(reads).shrink_after_refusal(step, self.shared.transfer_bytes_min()) => {
                }
                Cause::NotSent if lock(reads).shrink_after_refusal(step, TRANSFER_BYTES_MAX) => {}
                Cause::TimedOut | Cause::Transition | Cause::Unavailable | Cause::NotSent => {
                    if failure.cause == Cause::TimedOut && lock(reads).shrink_after_timeout(step) {
                        progress_at = Instant::now();
                    }
                    if progress_at.elapsed() >= READ_STALL_MAX {
                        return Err(failure.into());
                    }
                    std::thread::sleep(READ_PAUSE);
                    if right.is_some_and(|right| !right.wait_for_next_proof()) {
                        return Err(failure.into());
                    }
                }
                Cause::Attention
                | Cause::InvalidField
                | Cause::Medium
                | Cause::Conflict
                | Cause::NotPermitted
                | Cause::Other => return Err(failure.into()),
            }
        }
        Ok(())
    }
}

/// Methods for the cluster service.
impl Lun {
    #[doc(hidden)]
    pub fn is_hosted(&self) -> bool {
        self.shared.is_hosted
    }

    /// Limits the size of reads so that they do not delay other commands. `timeout` is the timeout
    /// of those commands.
    #[doc(hidden)]
    pub fn pace_for(&self, timeout: Duration) {
        lock(&self.shared.reads).set_timeout(timeout);
    }

    /// Sends one read-only command, and returns the length of its reply, or `None` if it failed. A
    /// unit attention is an error, because it may mean that the reservation was lost.
    #[doc(hidden)]
    pub fn query(
        &self,
        cdb: &Cdb,
        reply: &mut [u8],
        timeout: Duration,
    ) -> io::Result<Option<usize>> {
        match self
            .paths()
            .current()
            .send("READ", cdb, Data::In(reply), timeout)
        {
            Err(failure) if failure.cause == Cause::Attention => Err(failure.into()),
            sent => Ok(sent.ok()),
        }
    }

    /// Fetches a long reply in pieces, under the rules for an owner's reads. `command` builds the
    /// CDB for each piece.
    #[doc(hidden)]
    pub fn fetch(&self, reply: &mut [u8], command: impl Fn(Range<usize>) -> Cdb) -> io::Result<()> {
        self.read_in_pieces(reply, Some(&AccessRight::Unfenced), command)
    }
}

/// Reads the unit's capacity on any path, and returns the length of the reply. With several paths,
/// each gets a short timeout first, so that a dead one costs little.
fn read_capacity(paths: &LunPaths, reply: &mut [u8], timeout: Duration) -> Result<usize, Failure> {
    let (short, long) = (
        timeout.min(CAPACITY_FIRST_TIMEOUT),
        timeout.max(CAPACITY_TIMEOUT),
    );
    let count = paths.count();
    let mut tries = if count > 1 { 2 * count } else { 1 };
    loop {
        let (path, timeout) = (paths.current(), if tries > count { short } else { long });
        tries -= 1;
        // Discarding unit attentions is safe, because no decision depends on the disk's state yet.
        match path.send_ignoring_attentions(&READ_CAPACITY, reply, timeout) {
            Err(_) if tries > 0 => paths.avoid(&path),
            sent => return sent,
        }
    }
}

#[cfg(test)]
mod tests;
