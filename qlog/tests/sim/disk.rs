//! A simulated disk with realistic faults. Each process accesses it through its own connection, a
//! `Port`.
//!
//! # The fault model
//!
//! Until a write is flushed:
//! * Readers see it at once in the *live* image. A power cut leaves the *durable* image plus an
//!   arbitrary part of the *pending* writes. Each affected sector independently holds its durable
//!   content or any written version, so writes may appear in any order. In some cuts a sector
//!   instead holds garbage or a mixture of old and new bytes, or is unreadable until it is
//!   rewritten.
//! * The unit of these effects is a sector (64 or 512 bytes), while the log writes blocks (256 or
//!   4096 bytes).
//!
//! A process may suffer a fault (a [`InjectedFault`], drawn per I/O) at any I/O:
//! * [`InjectedFault::Cut`]: the power fails, and a write in flight becomes one more unflushed
//!   write.
//! * [`InjectedFault::Kill`]: the process dies but the disk keeps running. The next reader sees the
//!   live image, whose unflushed part a later power cut may still lose.
//! * [`InjectedFault::Fence`]: the disk refuses this process from now on, as under a reservation.
//!   The write in flight lands after any number of the successor's I/Os, or never, but not after a
//!   second claim.
//! * [`InjectedFault::WriteError`]: one write fails with EIO, with any of its sectors written. The
//!   next I/O succeeds.
//! * [`InjectedFault::FlushError`]: as in fsyncgate, each unflushed sector is permanently dropped
//!   or kept, and the next flush reports success.
//! * [`InjectedFault::NoSpace`]: the write fails with ENOSPC and has no effect.
//! * [`InjectedFault::Lost`]: a write is acknowledged but never happens.
//! * [`InjectedFault::Misdirected`]: a write lands on another block.
//! * [`InjectedFault::StaleRead`]: a read returns old data.
//! * [`InjectedFault::ReadError`]: one read fails.
//!
//! The disk itself may have a *lying flush* (acknowledged without effect), *FUA* (a durable write
//! flushes only itself), flipped bits, and zeroed or garbled sectors.
//!
//! Two cases are excluded because no design could survive them. The first is a fault that hits
//! every copy of a structure at once, outside an in-flight write. The second is two of the listed
//! faults in one incarnation of a process.

use super::rng::Rng;
use super::tape::checked_range;
use qlog::Storage;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A fault injected at one of a process's I/Os.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InjectedFault {
    Cut,
    Kill,
    Fence,
    WriteError,
    FlushError,
    NoSpace,
    Lost,
    Misdirected,
    StaleRead,
    ReadError,
}

/// The process's current activity, for the histogram of power cuts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum Phase {
    #[default]
    Recovery,
    Claim,
    Append,
    Checkpoint,
    Close,
}

/// An unflushed write.
#[derive(Clone, Debug)]
pub(crate) struct UnflushedWrite {
    pub(crate) offset: usize,
    pub(crate) bytes: Vec<u8>,
}

/// The simulated disk.
pub(crate) struct Disk {
    sector: usize,
    block: u32,
    core: Mutex<DiskState>,
    /// The disk refuses connections (`Port`s) numbered below this value.
    fence: AtomicU32,
    /// A callback that runs once at a given I/O, outside all locks, to simulate a concurrent
    /// thread.
    hook: Mutex<Option<(u64, Hook)>>,
}

type Hook = Box<dyn FnOnce() + Send>;

pub(crate) struct DiskState {
    pub(crate) live: Vec<u8>,
    pub(crate) durable: Vec<u8>,
    pending: Vec<UnflushedWrite>,
    unreadable: BTreeSet<usize>,
    /// An earlier snapshot of the disk's contents, used to simulate stale reads.
    old: Vec<u8>,
    /// Delayed writes, each with the number of I/Os until it lands and the owner that sent it.
    late: Vec<(usize, u32, UnflushedWrite)>,
    rng: Rng,
    /// The number of writes and flushes by the current process.
    ios: u64,
    /// The number of reads by the current process.
    reads: u64,
    fate: Option<(u64, InjectedFault)>,
    /// Whether a power cut is delayed until a frame is in flight.
    pub(crate) aimed: bool,
    /// Whether the scheduled fault has occurred.
    pub(crate) struck: bool,
    off: bool,
    pub(crate) lying: bool,
    pub(crate) fua: bool,
    pub(crate) phase: Phase,
    /// The byte range of segments and shadow slots, used to recognize frame writes.
    pub(crate) frames: std::ops::Range<usize>,
    /// The byte range of the object chunks.
    pub(crate) chunks: std::ops::Range<usize>,
    /// Whether a late write has hit a chunk.
    pub(crate) late_chunk: bool,
    /// The number of power cuts, by phase and by whether a frame was in flight.
    pub(crate) cuts: BTreeMap<(Phase, bool), u64>,
    /// Whether a frame is being written, in which case a commit from a hook would deadlock.
    framing: bool,
    /// Whether the fault hit a frame.
    pub(crate) struck_frame: bool,
    /// Whether the faulted write was longer than one block.
    pub(crate) struck_many: bool,
}

/// One process's connection to the disk.
#[derive(Clone)]
pub(crate) struct Port {
    disk: Arc<Disk>,
    number: u32,
}

impl std::fmt::Debug for Port {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "port {}", self.number)
    }
}

fn io_error(what: &str) -> io::Error {
    io::Error::other(what.to_owned())
}

impl Disk {
    pub(crate) fn new(image: Vec<u8>, sector: usize, block: u32, seed: u64) -> Arc<Self> {
        let core = DiskState {
            durable: image.clone(),
            old: image.clone(),
            live: image,
            pending: Vec::new(),
            unreadable: BTreeSet::new(),
            late: Vec::new(),
            rng: Rng::new(seed),
            ios: 0,
            reads: 0,
            fate: None,
            aimed: false,
            struck: false,
            off: false,
            lying: false,
            fua: false,
            phase: Phase::Recovery,
            frames: 0..0,
            chunks: 0..0,
            late_chunk: false,
            cuts: BTreeMap::new(),
            framing: false,
            struck_frame: false,
            struck_many: false,
        };
        Arc::new(Self {
            sector,
            block,
            core: Mutex::new(core),
            fence: AtomicU32::new(0),
            hook: Mutex::new(None),
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, DiskState> {
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Connects a new process, with an optional fault scheduled at one of its I/Os.
    pub(crate) fn port(self: &Arc<Self>, number: u32, fate: Option<(u64, InjectedFault)>) -> Port {
        let mut core = self.lock();
        core.ios = 0;
        core.reads = 0;
        core.fate = fate;
        core.aimed = false;
        core.struck = false;
        core.struck_frame = false;
        core.struck_many = false;
        *self.hook.lock().unwrap_or_else(PoisonError::into_inner) = None;
        Port {
            disk: Arc::clone(self),
            number,
        }
    }

    /// Schedules `hook` to run after `more` further I/Os, just before the next one.
    pub(crate) fn schedule_hook(&self, more: u64, hook: Hook) {
        let at = self.lock().ios + more;
        *self.hook.lock().unwrap_or_else(PoisonError::into_inner) = Some((at, hook));
    }

    pub(crate) fn unhook(&self) {
        *self.hook.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    pub(crate) fn set_phase(&self, phase: Phase) {
        self.lock().phase = phase;
    }

    /// Records that a new owner has claimed the log. Drops the delayed writes of all owners before
    /// the previous owner.
    pub(crate) fn record_claim(&self, by: u32, before: u32) {
        let keep = |owner: u32| owner >= before && owner < by;
        self.lock().late.retain(|(_, owner, _)| keep(*owner));
    }

    /// Restores power, and decides at random what survives of the unflushed writes.
    pub(crate) fn power_on(&self) {
        let mut core = self.lock();
        core.resolve_unflushed_sectors(self.sector);
        core.off = false;
        core.late.clear();
    }

    /// Saves a snapshot of the disk's current contents, to simulate stale reads later.
    pub(crate) fn save_stale_image(&self) {
        let mut core = self.lock();
        core.old = core.live.clone();
    }

    /// Modifies the medium directly, to simulate damage.
    pub(crate) fn alter(&self, change: impl FnOnce(&mut [u8])) {
        let mut core = self.lock();
        change(&mut core.live);
        assert!(core.pending.is_empty(), "altered only when all is flushed");
        core.durable = core.live.clone();
    }

    fn run_hook(&self, ios: u64) {
        let mut hook = self.hook.lock().unwrap_or_else(PoisonError::into_inner);
        if hook.as_ref().is_some_and(|(at, _)| ios >= *at) {
            let (_, now) = hook.take().expect("it is there");
            drop(hook);
            now();
        }
    }
}

impl DiskState {
    /// Makes a write visible, but not yet durable.
    fn apply(&mut self, offset: usize, bytes: &[u8], sector: usize) {
        self.live[offset..][..bytes.len()].copy_from_slice(bytes);
        for index in offset / sector..(offset + bytes.len()).div_ceil(sector) {
            self.unreadable.remove(&index);
        }
        self.pending.push(UnflushedWrite {
            offset,
            bytes: bytes.to_vec(),
        });
    }

    fn flush(&mut self) {
        if self.lying {
            return;
        }
        for UnflushedWrite { offset, bytes } in std::mem::take(&mut self.pending) {
            self.durable[offset..][..bytes.len()].copy_from_slice(&bytes);
        }
    }

    /// Decides the fate of each unflushed sector: keeps one of its versions, or damages it.
    fn resolve_unflushed_sectors(&mut self, sector: usize) {
        let mut versions: BTreeMap<usize, Vec<(usize, usize)>> = BTreeMap::new();
        for (number, written) in self.pending.iter().enumerate() {
            for at in (0..written.bytes.len()).step_by(sector) {
                let index = (written.offset + at) / sector;
                versions.entry(index).or_default().push((number, at));
            }
        }
        let pending = std::mem::take(&mut self.pending);
        let style = self.rng.below(8);
        let in_order = self.rng.below(pending.len() + 1);
        for (index, versions) in versions {
            let place = index * sector;
            let chosen = match style {
                0 => 0,
                1 => versions.len(),
                // Keep only the earliest writes, each of them in full.
                2 => versions.iter().filter(|(n, _)| *n < in_order).count(),
                _ => self.rng.below(versions.len() + 1),
            };
            if chosen > 0 {
                let (number, at) = versions[chosen - 1];
                let bytes = &pending[number].bytes[at..][..sector];
                self.durable[place..][..sector].copy_from_slice(bytes);
            }
            if style == 6 && self.rng.one_in(3) {
                self.garble(place, sector, &pending, &versions);
            }
            if style == 7 && self.rng.one_in(3) {
                let mut garbage = vec![0; sector];
                self.rng.fill(&mut garbage);
                self.durable[place..][..sector].copy_from_slice(&garbage);
                self.unreadable.insert(index);
            }
        }
        self.live.copy_from_slice(&self.durable);
    }

    /// Drops the pending writes in this range, so that earlier versions cannot reappear.
    fn drop_pending_writes(&mut self, by: std::ops::Range<usize>, sector: usize) {
        let left = std::mem::take(&mut self.pending)
            .into_iter()
            .flat_map(|write| {
                let pieces = write.bytes.chunks(sector).enumerate();
                let pieces: Vec<_> = pieces
                    .map(|(index, bytes)| UnflushedWrite {
                        offset: write.offset + index * sector,
                        bytes: bytes.to_vec(),
                    })
                    .collect();
                pieces
            });
        self.pending = left.filter(|piece| !by.contains(&piece.offset)).collect();
    }

    fn garble(
        &mut self,
        place: usize,
        sector: usize,
        pending: &[UnflushedWrite],
        versions: &[(usize, usize)],
    ) {
        if self.rng.one_in(2) {
            let mut garbage = vec![0; sector];
            self.rng.fill(&mut garbage);
            self.durable[place..][..sector].copy_from_slice(&garbage);
            return;
        }
        let (number, at) = versions[self.rng.below(versions.len())];
        let cut = self.rng.below(sector);
        let new = &pending[number].bytes[at..][..cut];
        self.durable[place..][..cut].copy_from_slice(new);
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the number of writes and flushes by the current process.
    pub(crate) fn io_count(&self) -> u64 {
        self.ios
    }

    pub(crate) fn is_off(&self) -> bool {
        self.off
    }

    fn is_frame(&self, offset: usize) -> bool {
        self.frames.contains(&offset)
    }

    fn frame_in_flight(&self) -> bool {
        self.pending.iter().any(|write| self.is_frame(write.offset))
    }

    /// Cuts the power at this I/O.
    fn cut_power(&mut self) {
        self.off = true;
        let frame = self.frame_in_flight();
        let phase = self.phase;
        *self.cuts.entry((phase, frame)).or_default() += 1;
    }

    /// Applies the delayed writes of fenced owners that are now due. If few chunks are free, a
    /// delayed write may damage one of the next owner's objects. The log reports that damage, so it
    /// does not count as a silent loss.
    fn apply_late_writes(&mut self, sector: usize) {
        let mut still = Vec::new();
        for (left, owner, written) in std::mem::take(&mut self.late) {
            if left == 0 {
                self.apply(written.offset, &written.bytes, sector);
                self.late_chunk |= self.chunks.contains(&written.offset);
            } else {
                still.push((left - 1, owner, written));
            }
        }
        self.late = still;
    }
}

impl Port {
    /// Starts an I/O and returns the fault that is due, if any. Read faults are scheduled by the
    /// number of reads. Other faults are scheduled by the number of writes and flushes.
    fn begin_io(
        &self,
        reading: bool,
    ) -> io::Result<(MutexGuard<'_, DiskState>, Option<InjectedFault>)> {
        let (ios, framing) = {
            let core = self.disk.lock();
            (core.ios, core.framing)
        };
        if !reading && !framing {
            self.disk.run_hook(ios);
        }
        let mut core = self.disk.lock();
        if core.off {
            return Err(io_error("no power"));
        }
        if self.number < self.disk.fence.load(Ordering::SeqCst) {
            return Err(io_error("reservation conflict"));
        }
        if reading {
            core.reads += 1;
        } else {
            core.ios += 1;
            core.apply_late_writes(self.disk.sector);
        }
        let due = |(at, fate): &(u64, InjectedFault)| match fate {
            InjectedFault::StaleRead | InjectedFault::ReadError => reading && core.reads >= *at,
            InjectedFault::Cut if core.aimed => {
                !reading && core.ios >= *at && core.frame_in_flight()
            }
            InjectedFault::FlushError
            | InjectedFault::Cut
            | InjectedFault::Kill
            | InjectedFault::Fence
            | InjectedFault::WriteError
            | InjectedFault::NoSpace
            | InjectedFault::Lost
            | InjectedFault::Misdirected => !reading && core.ios >= *at,
        };
        let fate = core.fate.filter(due);
        Ok((core, fate.map(|(_, fate)| fate)))
    }

    /// Makes the disk refuse this process from now on.
    fn refuse(&self) {
        self.disk.fence.store(self.number + 1, Ordering::SeqCst);
    }

    fn record_fault_hit(&self, core: &mut DiskState, frame: bool) {
        core.fate = None;
        core.struck = true;
        core.struck_frame = frame;
    }

    fn apply_partial_write(&self, core: &mut DiskState, offset: usize, bytes: &[u8]) {
        for at in (0..bytes.len()).step_by(self.disk.sector) {
            if core.rng.one_in(2) {
                core.apply(
                    offset + at,
                    &bytes[at..][..self.disk.sector],
                    self.disk.sector,
                );
            }
        }
    }
}

impl Storage for Port {
    fn region_bytes(&self) -> u64 {
        self.disk.lock().live.len() as u64
    }

    fn block_bytes(&self) -> u32 {
        self.disk.block
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let (mut core, fate) = self.begin_io(true)?;
        let start = checked_range(core.live.len(), offset, buffer.len())?.start;
        match fate {
            Some(InjectedFault::ReadError) => {
                self.record_fault_hit(&mut core, false);
                return Err(io_error("EIO"));
            }
            Some(InjectedFault::StaleRead) => {
                let frame = core.is_frame(start);
                self.record_fault_hit(&mut core, frame);
                buffer.copy_from_slice(&core.old[start..][..buffer.len()]);
                return Ok(());
            }
            _ => {}
        }
        let sectors = start / self.disk.sector..(start + buffer.len()).div_ceil(self.disk.sector);
        if core.unreadable.range(sectors).next().is_some() {
            return Err(io_error("medium error"));
        }
        buffer.copy_from_slice(&core.live[start..][..buffer.len()]);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (mut core, fate) = self.begin_io(false)?;
        let sector = self.disk.sector;
        let start = checked_range(core.live.len(), offset, bytes.len())?.start;
        let frame = core.is_frame(start);
        if fate.is_some_and(|fate| {
            !matches!(
                fate,
                InjectedFault::FlushError | InjectedFault::StaleRead | InjectedFault::ReadError
            )
        }) {
            self.record_fault_hit(&mut core, frame);
            core.struck_many = bytes.len() > self.disk.block as usize;
        }
        match fate {
            Some(InjectedFault::Cut) => {
                core.apply(start, bytes, sector);
                core.cut_power();
                Err(io_error("the power went"))
            }
            Some(InjectedFault::Kill) => {
                self.apply_partial_write(&mut core, start, bytes);
                self.refuse();
                Err(io_error("killed"))
            }
            Some(InjectedFault::Fence) => {
                let wait = core.rng.pick(&[0, 2, 5, 9, 14, 25, 60]);
                let bytes = bytes.to_vec();
                let late = UnflushedWrite {
                    offset: start,
                    bytes,
                };
                core.late.push((wait, self.number, late));
                self.refuse();
                Err(io_error("reservation conflict"))
            }
            Some(InjectedFault::WriteError) => {
                self.apply_partial_write(&mut core, start, bytes);
                Err(io_error("EIO"))
            }
            Some(InjectedFault::NoSpace) => Err(io::ErrorKind::StorageFull.into()),
            Some(InjectedFault::Lost) => Ok(()),
            Some(InjectedFault::Misdirected) => {
                let block = self.disk.block as usize;
                let places = (core.live.len() - bytes.len()) / block + 1;
                let elsewhere = core.rng.below(places) * block;
                core.apply(elsewhere, bytes, sector);
                Ok(())
            }
            Some(
                InjectedFault::FlushError | InjectedFault::StaleRead | InjectedFault::ReadError,
            )
            | None => {
                core.apply(start, bytes, sector);
                Ok(())
            }
        }
    }

    fn flush(&self) -> io::Result<()> {
        let (mut core, fate) = self.begin_io(false)?;
        match fate {
            Some(InjectedFault::Cut) => {
                self.record_fault_hit(&mut core, false);
                core.cut_power();
                return Err(io_error("the power went"));
            }
            Some(InjectedFault::Kill | InjectedFault::Fence) => {
                self.record_fault_hit(&mut core, false);
                self.refuse();
                return Err(io_error("killed"));
            }
            Some(InjectedFault::FlushError) => {
                self.record_fault_hit(&mut core, false);
                core.resolve_unflushed_sectors(self.disk.sector);
                return Err(io_error("EIO"));
            }
            Some(
                InjectedFault::WriteError
                | InjectedFault::NoSpace
                | InjectedFault::Lost
                | InjectedFault::Misdirected
                | InjectedFault::StaleRead
                | InjectedFault::ReadError,
            )
            | None => {}
        }
        core.flush();
        Ok(())
    }

    fn write_durable(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.lock().framing = true;
        let written = self.write_frame(offset, bytes);
        self.disk.lock().framing = false;
        written
    }
}

impl Port {
    fn write_frame(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let fua = self.disk.lock().fua;
        if !fua {
            self.write_at(offset, bytes)?;
            return self.flush();
        }
        self.write_at(offset, bytes)?;
        let mut core = self.disk.lock();
        let at = usize::try_from(offset).expect("it was in the region");
        let is_last = core.pending.last().is_some_and(|last| last.offset == at);
        if core.lying || !is_last {
            return Ok(()); // The write was lost.
        }
        let written = core.pending.pop().expect("it was just pushed");
        core.durable[written.offset..][..written.bytes.len()].copy_from_slice(&written.bytes);
        core.drop_pending_writes(
            written.offset..written.offset + written.bytes.len(),
            self.disk.sector,
        );
        Ok(())
    }
}
