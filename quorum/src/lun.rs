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
//! * no command outlives the proof: its bound is what is left of it, at most the command bound;
//! * what an owner sends and is answered by an attention, an abort or nothing is an error, and the last thing that this
//!   storage does: it may be a sign that the reservation is gone. Whoever owns the disk makes a new storage after a clean
//!   round, and verifies the log's tail again (design: "a write that meets an attention").
//!
//! A write counts as durable only after SYNCHRONIZE CACHE, whatever the unit claims. Linux' own target takes FUA and leaves the
//! write in the cache of a disk that has no FUA, and it reports that it has no write cache (WCE 0) over a buffered file when it
//! is set up so. It carries out SYNCHRONIZE CACHE in both cases.
//!
//! Reads tell nothing about ownership, so a [`LunReader`] needs none: a contender looks for a parked mark.
//!
//! A log need not have the whole unit: [`Lun::part`] is a range of it, a partition say, whose first byte is the log's.

use crate::arbiter::{Fenced, Ownership};
use crate::host::now;
use qlog::Storage;
use scsi::device::{Companion, Completion, Data, Device, DeviceError};
use scsi::wire::capacity::{ALLOCATION_LENGTH_16, Capacity16};
use scsi::wire::cdb::{Access, BlockRange, Command};
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The most that one write moves: what every host adapter takes.
const TRANSFER_BYTES_MAX: usize = 256 << 10;

/// The most that one read is tried with. Where the unit or the host adapter takes less, it is found out by trying: a read
/// that was refused changes nothing.
const READ_BYTES_MAX: usize = 4 << 20;
/// SENSE KEY of an attention (SPC-4 4.5.6).
const UNIT_ATTENTION: u8 = 6;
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
    bound: Duration,
    /// The most that one read moves.
    read_bytes_max: AtomicUsize,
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
    pub fn open(mut device: Box<dyn Device>, bound: Duration) -> io::Result<Self> {
        let command = Command::ReadCapacity16 {
            allocation_length: ALLOCATION_LENGTH_16,
        };
        let mut answer = [0; ALLOCATION_LENGTH_16 as usize];
        // Attentions are told to whoever comes first; here that is nobody who could be misled by them.
        let mut tries = ATTENTIONS_MAX;
        let moved = loop {
            let data = Data::In(&mut answer);
            let completion = send(&mut *device, &command, data, bound.max(FIRST_LOOK))?;
            if completion.status == Status::GOOD {
                break completion.transferred;
            }
            tries -= 1;
            if tries == 0 || !is_attention(&completion) {
                return Err(refused(&command, &completion));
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
        let shared = Shared {
            device: Mutex::new(device),
            block_bytes: size.block_bytes,
            bound,
            read_bytes_max: AtomicUsize::new(READ_BYTES_MAX),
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
        let mut device = (self.shared.device.lock()).unwrap_or_else(PoisonError::into_inner);
        device.accompany(with);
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
        self.remembered
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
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

    /// One command for each `most` bytes.
    fn transfer(
        &self,
        offset: u64,
        length: usize,
        most: usize,
        mut one: impl FnMut(&mut dyn Device, BlockRange, usize, usize) -> io::Result<()>,
    ) -> io::Result<()> {
        let block = u64::from(self.shared.block_bytes);
        let end = offset.checked_add(length as u64);
        let whole = offset.is_multiple_of(block) && (length as u64).is_multiple_of(block);
        if !whole || end.is_none_or(|end| end > self.bytes()) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut device = self
            .shared
            .device
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let mut at = 0;
        while at < length {
            let step = most.min(length - at);
            let lba = (self.range.start + offset + at as u64) / block;
            let blocks = u32::try_from(step as u64 / block).expect("a transfer");
            one(&mut **device, BlockRange::new(lba, blocks), at, step)?;
            at += step;
        }
        Ok(())
    }

    fn read(&self, offset: u64, buffer: &mut [u8], tries: usize) -> io::Result<()> {
        loop {
            let most = self.shared.read_bytes_max.load(Ordering::Acquire);
            let read = self.read_by(most, offset, buffer, tries);
            // The unit refuses what is too long, and a host adapter does not send it.
            let is_refused = |error: &io::Error| {
                matches!(
                    error.kind(),
                    io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput
                )
            };
            let may_be_shorter = most.min(buffer.len()) > TRANSFER_BYTES_MAX;
            if !(may_be_shorter && read.as_ref().is_err_and(is_refused)) {
                return read;
            }
            let less = (most / 4).max(TRANSFER_BYTES_MAX);
            self.shared.read_bytes_max.store(less, Ordering::Release);
        }
    }

    fn read_by(
        &self,
        most: usize,
        offset: u64,
        buffer: &mut [u8],
        mut tries: usize,
    ) -> io::Result<()> {
        let length = buffer.len();
        self.transfer(offset, length, most, |device, range, at, step| {
            let command = Command::Read {
                range,
                access: Access::default(),
            };
            loop {
                let part = &mut buffer[at..at + step];
                let completion = send(device, &command, Data::In(part), self.shared.bound)?;
                if completion.status == Status::GOOD && completion.transferred == step {
                    return Ok(());
                }
                tries -= 1;
                if tries == 0 || !is_attention(&completion) {
                    return Err(refused(&command, &completion));
                }
            }
        })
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
        }
    }

    /// Does it unless something went wrong before, and remembers whether it does now.
    fn once_whole<T>(&self, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        if self.ended.load(Ordering::Acquire) {
            let why = "a command before met an attention or an error: ownership and log are to be verified first";
            return Err(io::Error::other(why));
        }
        let done = act();
        if done.is_err() {
            self.ended.store(true, Ordering::Release);
        }
        done
    }

    fn flush_all(&self) -> io::Result<()> {
        let bound = self.right.bound(self.lun.shared.bound)?;
        let command = Command::SynchronizeCache {
            range: BlockRange::new(0, 0),
            immediate: false,
        };
        let mut device = self
            .lun
            .shared
            .device
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        good(&command, &send(&mut **device, &command, Data::None, bound)?)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let length = bytes.len();
        self.lun.transfer(
            offset,
            length,
            TRANSFER_BYTES_MAX,
            |device, range, at, step| {
                let bound = self.right.bound(self.lun.shared.bound)?;
                let access = Access::default();
                let command = Command::Write { range, access };
                good(
                    &command,
                    &send(device, &command, Data::Out(&bytes[at..at + step]), bound)?,
                )
            },
        )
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
        let ended = self.ended.load(Ordering::Acquire);
        let read = self.once_whole(|| self.lun.read(offset, buffer, 1));
        if read.is_err() && !ended {
            self.lun.has_arrived.store(true, Ordering::Release);
        }
        read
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
        self.0.read(offset, buffer, ATTENTIONS_MAX)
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

fn send(
    device: &mut dyn Device,
    command: &Command,
    data: Data<'_>,
    bound: Duration,
) -> io::Result<Completion> {
    let sent = device.execute(&command.cdb(), data, bound);
    sent.map_err(|error| {
        let kind = match error {
            DeviceError::NotSent(_) => io::ErrorKind::InvalidInput,
            DeviceError::TimedOut | DeviceError::Transport(_) => io::ErrorKind::Other,
        };
        io::Error::new(kind, format!("{}: {error}", command.name()))
    })
}

fn good(command: &Command, completion: &Completion) -> io::Result<()> {
    if completion.status == Status::GOOD {
        Ok(())
    } else {
        Err(refused(command, completion))
    }
}

fn is_attention(completion: &Completion) -> bool {
    completion
        .sense
        .as_ref()
        .is_some_and(|sense| sense.key == UNIT_ATTENTION)
}

fn refused(command: &Command, completion: &Completion) -> io::Error {
    let sense = completion
        .sense
        .as_ref()
        .map_or_else(String::new, |sense| format!(", {sense}"));
    let kind = if completion.status == Status::RESERVATION_CONFLICT {
        io::ErrorKind::PermissionDenied
    } else if (completion.sense.as_ref()).is_some_and(Sense::is_invalid_field) {
        io::ErrorKind::Unsupported
    } else {
        io::ErrorKind::Other
    };
    io::Error::new(
        kind,
        format!("{}: {}{sense}", command.name(), completion.status),
    )
}
