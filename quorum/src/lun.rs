//! A log on a raw logical unit, written through the very nexus that holds the reservation.
//!
//! ```text
//!   qlog ──► LunStorage ── ownership.check() ──► Device ──► the disk, which refuses everybody else
//!            LunReader  ── reads only
//! ```
//!
//! Invariants:
//! * a [`LunStorage`] is made from an [`Ownership`] only, and each write asks it first: after its deadline a write
//!   fails, whatever the disk would do;
//! * no write outlives the proof: its bound is what is left of it, at most the command bound;
//! * an attention, an abort, or a write without an answer is an error, and the last thing that this storage does: it may
//!   be a sign that the reservation is gone. Whoever owns the disk makes a new storage after a clean round, and verifies
//!   the log's tail again;
//! * a read without an answer is repeated in smaller pieces for a limited time, by an owner only after a further
//!   clean round;
//! * only MEDIUM ERROR is reported as damage.
//!
//! A write counts as durable only after SYNCHRONIZE CACHE, whatever the unit claims. Linux' own target takes FUA and leaves the
//! write in the cache of a disk that has no FUA, and it reports that it has no write cache (WCE 0) over a buffered file when it
//! is set up so. It carries out SYNCHRONIZE CACHE in both cases. The exception is a disk that `qctl` hosts itself, which
//! flushes its whole file before it answers a write.
//!
//! Reads tell nothing about ownership, so a [`LunReader`] needs none: a contender looks for a parked mark.
//!
//! A log need not have the whole unit: [`Lun::part`] is a range of it, a partition say, whose first byte is the log's.

mod failure;
mod pace;

use crate::arbiter::{Fenced, Ownership};
use crate::host::now;
use failure::{Cause, Failure};
use pace::Pace;
use qlog::Storage;
use scsi::device::{Companion, Data, Device};
use scsi::wire::capacity::{ALLOCATION_LENGTH_16, Capacity16};
use scsi::wire::cdb::{Access, BlockRange, Cdb, Command};
use scsi::wire::status::Status;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The most that one write moves: what every host adapter takes.
const TRANSFER_BYTES_MAX: usize = 256 << 10;

/// The most that one read is tried with. Where the unit or the host adapter takes less, it is found out by trying: a read
/// that was refused changes nothing.
const READ_BYTES_MAX: usize = 4 << 20;

/// The size of the first transfers to a hosted disk, whose link may be narrow.
const HOSTED_FIRST_BYTES: usize = 32 << 10;

/// A read is given up when it has made no progress for this long and cannot be made smaller.
const READ_PATIENCE: Duration = Duration::from_secs(2);

/// The pause before a read is repeated. An arbiter on the same session gets its turn meanwhile.
const READ_PAUSE: Duration = Duration::from_millis(20);

/// What the unit has at least to say how large it is: nobody's ownership hangs on it.
const FIRST_LOOK: Duration = Duration::from_secs(5);

/// Attentions that may stand before an answer: one for each kind of reset, and the change of a reservation.
const ATTENTIONS_MAX: usize = 8;

/// Where a part of a unit may begin: a log writes units of at least this, and each must be whole on the medium, too.
const PART_ALIGN: u64 = 4096;

/// Bytes, each with its place.
type Remembered = Vec<(u64, Vec<u8>)>;

/// A logical unit that blocks are read from and written to, or a part of one.
#[derive(Clone)]
pub struct Lun {
    shared: Arc<Shared>,
    /// Its bytes on the unit.
    range: Range<u64>,
    /// What was written last under the present owner can be read, though the log has ended over an error since.
    has_arrived: Arc<AtomicBool>,
    /// What was read ahead, each with its place: for whoever owns the disk next.
    remembered: Arc<Mutex<Remembered>>,
}

struct Shared {
    device: Mutex<Box<dyn Device>>,
    block_bytes: u32,
    /// The time limit of each command.
    bound: Duration,
    is_hosted: bool,
    reads: Mutex<Pace>,
    writes: Mutex<Pace>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl std::fmt::Debug for Lun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let block = self.shared.block_bytes;
        let blocks = self.bytes() / u64::from(block);
        write!(f, "{blocks} blocks of {block} bytes")?;
        if self.range.start == 0 {
            return Ok(());
        }
        write!(f, ", from byte {} on", self.range.start)
    }
}

impl Lun {
    /// Asks the unit for its size, which may take a little longer. `bound` is for each command from then on.
    ///
    /// # Errors
    /// When it does not say, or says what no log can use.
    pub fn open(device: Box<dyn Device>, bound: Duration) -> io::Result<Self> {
        Self::open_with(device, bound, None)
    }

    /// As [`Self::open`]; with `hosted`, for a disk that `qctl` hosts. Such a log has a connection
    /// of its own, so its commands delay no arbiter and may take that long.
    pub(crate) fn open_with(
        mut device: Box<dyn Device>,
        bound: Duration,
        hosted: Option<Duration>,
    ) -> io::Result<Self> {
        let command = Command::ReadCapacity16 {
            allocation_length: ALLOCATION_LENGTH_16,
        };
        let (name, cdb) = (command.name(), command.cdb());
        let mut answer = [0; ALLOCATION_LENGTH_16 as usize];
        // Attentions are told to whoever comes first; here that is nobody who could be misled by them.
        let mut tries = ATTENTIONS_MAX;
        let moved = loop {
            let data = Data::In(&mut answer);
            match send(&mut *device, name, &cdb, data, bound.max(FIRST_LOOK)) {
                Err(failure) if failure.cause == Cause::Attention && tries > 1 => tries -= 1,
                sent => break sent?,
            }
        };
        let size = Capacity16::parse(&answer[..moved])
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
        if !size.block_bytes.is_power_of_two() || size.block_bytes > 1 << 16 {
            let why = format!(
                "blocks of {} bytes: no log can be on this unit",
                size.block_bytes
            );
            return Err(io::Error::new(io::ErrorKind::Unsupported, why));
        }
        let pace = |most: usize| {
            let (first, most) = match hosted {
                Some(_) => (HOSTED_FIRST_BYTES, TRANSFER_BYTES_MAX),
                None => (most, most),
            };
            Mutex::new(Pace::new(first, most, size.block_bytes as usize, bound))
        };
        let shared = Shared {
            device: Mutex::new(device),
            block_bytes: size.block_bytes,
            bound: hosted.map_or(bound, |longer| longer.max(bound)),
            is_hosted: hosted.is_some(),
            reads: pace(READ_BYTES_MAX),
            writes: pace(TRANSFER_BYTES_MAX),
        };
        let bytes = size.blocks.saturating_mul(u64::from(size.block_bytes));
        Ok(Self {
            shared: Arc::new(shared),
            range: 0..bytes,
            has_arrived: Arc::default(),
            remembered: Arc::default(),
        })
    }

    /// These bytes of it alone, as a unit of that length: a partition. Whoever uses it reaches nothing beside it. Both
    /// have one nexus, and send one command at a time.
    ///
    /// # Errors
    /// `InvalidInput` when the range is empty, not inside, not of whole blocks, or does not begin at a multiple of 4096
    /// bytes.
    pub fn part(&self, range: Range<u64>) -> io::Result<Self> {
        let block = u64::from(self.shared.block_bytes);
        let refuse = |why: String| Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        let Range { start, end } = range;
        if start >= end || end > self.bytes() {
            return refuse(format!(
                "bytes {start} to {end} are no part of a unit of {} bytes",
                self.bytes()
            ));
        }
        let align = PART_ALIGN.max(block);
        if !(self.range.start + start).is_multiple_of(align) || !end.is_multiple_of(block) {
            return refuse(format!(
                "bytes {start} to {end}: a part begins at a multiple of {align} bytes, and ends at one of {block}"
            ));
        }
        Ok(Self {
            shared: Arc::clone(&self.shared),
            range: self.range.start + start..self.range.start + end,
            has_arrived: Arc::default(),
            remembered: Arc::default(),
        })
    }

    /// Every thread that sends its commands has this with it until the last one is back: for a log on the nexus of an
    /// arbiter, [`crate::arbiter::Arbiter::companion`], so that no other arbiter has the nexus while a write of this
    /// one is under way.
    pub fn accompany(&self, with: Companion) {
        lock(&self.shared.device).accompany(with);
    }

    /// For looking, by anybody.
    #[must_use]
    pub fn reader(&self) -> LunReader {
        LunReader(self.clone())
    }

    /// For writing, by the owner.
    #[must_use]
    pub fn owned_by(&self, ownership: Ownership) -> LunStorage {
        self.has_arrived.store(false, Ordering::Release);
        LunStorage::new(self.clone(), Right::Owned(ownership))
    }

    /// Since it was last [`Self::owned_by`] somebody the first thing that went wrong was a read, or came after the first copy of
    /// what is written twice. So whoever looks finds what was written last.
    #[must_use]
    pub fn only_a_read_failed(&self) -> bool {
        self.has_arrived.load(Ordering::Acquire)
    }

    /// For writing on the word of an operator that nobody else does: to make a log on a disk that no cluster uses yet.
    #[must_use]
    pub fn unfenced(&self) -> LunStorage {
        LunStorage::new(self.clone(), Right::Unfenced)
    }

    fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }

    fn remembered(&self) -> MutexGuard<'_, Remembered> {
        lock(&self.remembered)
    }

    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        let remembered = self.remembered();
        let found = remembered
            .iter()
            .find(|(at, bytes)| *at == offset && bytes.len() == buffer.len());
        if let Some((_, bytes)) = found {
            buffer.copy_from_slice(bytes);
        }
        found.is_some()
    }

    /// Refuses a range that is not inside, or not of whole blocks.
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

    fn read(&self, offset: u64, buffer: &mut [u8], right: Option<&Right>) -> io::Result<()> {
        self.check_range(offset, buffer.len())?;
        self.read_in_pieces(buffer, right, |piece| {
            let range = self.blocks(offset + piece.start as u64, piece.len());
            let access = Access::default();
            Command::Read { range, access }.cdb()
        })
    }

    /// Fills the buffer with one command for each piece. Only a reader without a right may pass
    /// over attentions.
    fn read_in_pieces(
        &self,
        buffer: &mut [u8],
        right: Option<&Right>,
        command: impl Fn(Range<usize>) -> Cdb,
    ) -> io::Result<()> {
        let Shared { reads, bound, .. } = &*self.shared;
        let mut attentions = if right.is_some() { 1 } else { ATTENTIONS_MAX };
        let (mut done, mut progress_at) = (0, Instant::now());
        while done < buffer.len() {
            // Threads that read ahead wait here, and then use the size that the last command has left.
            let mut device = lock(&self.shared.device);
            let step = lock(reads).bytes().min(buffer.len() - done);
            let (cdb, piece) = (command(done..done + step), &mut buffer[done..done + step]);
            let began = Instant::now();
            let sent = send(&mut **device, "READ", &cdb, Data::In(piece), *bound);
            let failure = match sent {
                Ok(moved) if moved == step => {
                    lock(reads).took(step, began.elapsed());
                    (done, progress_at) = (done + step, Instant::now());
                    continue;
                }
                Ok(moved) => {
                    let why = format!("READ: {moved} of {step} bytes have arrived");
                    return Err(io::Error::new(io::ErrorKind::NotConnected, why));
                }
                Err(failure) => failure,
            };
            match failure.cause {
                Cause::Attention if attentions > 1 => attentions -= 1,
                Cause::InvalidField | Cause::NotSent
                    if lock(reads).refused(step, TRANSFER_BYTES_MAX) => {}
                Cause::TimedOut | Cause::Unavailable | Cause::NotSent => {
                    if failure.cause == Cause::TimedOut && lock(reads).timed_out(step) {
                        progress_at = Instant::now();
                    }
                    if progress_at.elapsed() >= READ_PATIENCE {
                        return Err(failure.into());
                    }
                    std::thread::sleep(READ_PAUSE);
                    if right.is_some_and(|right| !right.is_proved_again()) {
                        return Err(failure.into());
                    }
                }
                Cause::Attention
                | Cause::InvalidField
                | Cause::Medium
                | Cause::Conflict
                | Cause::Other => return Err(failure.into()),
            }
        }
        Ok(())
    }
}

/// For the cluster service.
#[cfg(feature = "cluster")]
impl Lun {
    pub(crate) fn is_hosted(&self) -> bool {
        self.shared.is_hosted
    }

    /// Sizes its reads so that they do not delay other commands that have this time limit.
    pub(crate) fn pace_for(&self, bound: Duration) {
        lock(&self.shared.reads).set_bound(bound);
    }

    /// Sends one command that changes nothing, and returns the length of its answer. None if it has
    /// failed. An attention is an error, which an owner must not pass over.
    pub(crate) fn ask(
        &self,
        cdb: &Cdb,
        answer: &mut [u8],
        bound: Duration,
    ) -> io::Result<Option<usize>> {
        let mut device = lock(&self.shared.device);
        match send(&mut **device, "READ", cdb, Data::In(answer), bound) {
            Err(failure) if failure.cause == Cause::Attention => Err(failure.into()),
            sent => Ok(sent.ok()),
        }
    }

    /// Fetches a long answer as an owner reads blocks, with this command for each piece of it.
    pub(crate) fn fetch(
        &self,
        answer: &mut [u8],
        command: impl Fn(Range<usize>) -> Cdb,
    ) -> io::Result<()> {
        self.read_in_pieces(answer, Some(&Right::Unfenced), command)
    }
}

/// A logical unit, read only.
#[derive(Clone, Debug)]
pub struct LunReader(Lun);

/// A logical unit in its owner's hand.
#[derive(Clone, Debug)]
pub struct LunStorage {
    lun: Lun,
    right: Right,
    /// A command went wrong: nothing more is sent.
    ended: Arc<AtomicBool>,
    /// A hosted disk has answered a write since the last flush, so it has flushed already.
    is_flushed: Arc<AtomicBool>,
}

#[derive(Clone, Debug)]
enum Right {
    Owned(Ownership),
    Unfenced,
}

impl Right {
    /// How long a command may take.
    fn bound(&self, bound: Duration) -> io::Result<Duration> {
        let Self::Owned(ownership) = self else {
            return Ok(bound);
        };
        ownership.check_before_write().map_err(fenced)?;
        Ok(bound.min(ownership.proved_until().saturating_since(now())))
    }

    /// Waits for the next clean round, which a slow read on the same session may have delayed.
    /// False if the proof ends first, or the disk has to be taken again.
    fn is_proved_again(&self) -> bool {
        let Self::Owned(ownership) = self else {
            return true;
        };
        let seen = ownership.proved_until();
        while ownership.check().is_ok() {
            if ownership.proved_until() > seen {
                return true;
            }
            std::thread::sleep(READ_PAUSE);
        }
        false
    }
}

fn fenced(why: Fenced) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

impl LunStorage {
    fn new(lun: Lun, right: Right) -> Self {
        Self {
            lun,
            right,
            ended: Arc::default(),
            is_flushed: Arc::default(),
        }
    }

    fn check_whole(&self) -> io::Result<()> {
        if self.ended.load(Ordering::Acquire) {
            let why = "a command before met an attention or an error: ownership and log are to be verified first";
            return Err(io::Error::new(io::ErrorKind::NotConnected, why));
        }
        Ok(())
    }

    /// Does it unless something went wrong before, and remembers whether it does now.
    fn once_whole(&self, act: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.check_whole()?;
        act().inspect_err(|_| self.ended.store(true, Ordering::Release))
    }

    fn flush_all(&self) -> io::Result<()> {
        let mut device = lock(&self.lun.shared.device);
        let bound = self.right.bound(self.lun.shared.bound)?;
        if self.is_flushed.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        let command = Command::SynchronizeCache {
            range: BlockRange::new(0, 0),
            immediate: false,
        };
        let (name, cdb) = (command.name(), command.cdb());
        send(&mut **device, name, &cdb, Data::None, bound)?;
        Ok(())
    }

    fn write(&self, mut offset: u64, mut bytes: &[u8]) -> io::Result<()> {
        let shared = &*self.lun.shared;
        self.lun.check_range(offset, bytes.len())?;
        let mut device = lock(&shared.device);
        while !bytes.is_empty() {
            let step = lock(&shared.writes).bytes().min(bytes.len());
            let (piece, rest) = bytes.split_at(step);
            let bound = self.right.bound(shared.bound)?;
            let (range, access) = (self.lun.blocks(offset, step), Access::default());
            let command = Command::Write { range, access };
            let (name, cdb, began) = (command.name(), command.cdb(), Instant::now());
            if let Err(failure) = send(&mut **device, name, &cdb, Data::Out(piece), bound) {
                // It is never repeated, but the next claim writes smaller pieces.
                if failure.cause == Cause::TimedOut {
                    lock(&shared.writes).timed_out(step);
                }
                return Err(failure.into());
            }
            lock(&shared.writes).took(step, began.elapsed());
            self.is_flushed.store(shared.is_hosted, Ordering::Release);
            (offset, bytes) = (offset + step as u64, rest);
        }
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
        self.check_whole()?;
        let read = self.lun.read(offset, buffer, Some(&self.right));
        read.inspect_err(|error| {
            self.lun.has_arrived.store(true, Ordering::Release);
            // A damaged block says nothing about the reservation, and the log reads around it.
            if error.kind() != io::ErrorKind::InvalidData {
                self.ended.store(true, Ordering::Release);
            }
        })
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.once_whole(|| self.write(offset, bytes))
    }

    fn flush(&self) -> io::Result<()> {
        self.once_whole(|| self.flush_all())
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
            self.lun.has_arrived.store(true, Ordering::Release);
        }
        durable
    }

    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        self.lun.recall(offset, buffer)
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
        *self.0.remembered() = read;
    }

    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        self.0.recall(offset, buffer)
    }

    fn write_at(&self, _offset: u64, _bytes: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn flush(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

/// Sends one command, and returns how many bytes it has moved.
fn send(
    device: &mut dyn Device,
    name: &str,
    cdb: &Cdb,
    data: Data<'_>,
    bound: Duration,
) -> Result<usize, Failure> {
    match device.execute(cdb, data, bound) {
        Ok(completion) if completion.status == Status::GOOD => Ok(completion.transferred),
        Ok(completion) => Err(Failure::refused(name, &completion)),
        Err(error) => Err(Failure::unanswered(name, &error)),
    }
}

#[cfg(test)]
mod tests;
