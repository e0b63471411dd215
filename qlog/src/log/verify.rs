//! Reads a claimed log back from its medium, in small steps between commits. See `FORMAT.md`,
//! "Verification and repair".
//!
//! ```text
//!   every second:   the next epoch's slot, and the frames that were written since
//!   every pass:     superblock and catalogue ─► chunks ─► frames ─► unused end of the segment
//! ```
//!
//! The owner knows what it has written, so a damaged last frame is not mistaken for a torn write.

use super::{Log, Roots, superblocks};
use crate::buffer::Aligned;
use crate::claim::Owner;
use crate::error::{ClaimError, OpenError};
use crate::ids::{Epoch, Generation, Lsn};
use crate::layout::{BANKS_PER_SLOT, Layout, SUPERBLOCK_BYTES};
use crate::recover::WindowBuffers;
use crate::recover::cursor::Cursor;
use crate::recover::reader::{ExpectedHeader, SegmentReader, longest_write};
use crate::segment::HEAD_BYTES;
use crate::storage::{CheckedReads, Storage};
use crate::sum::Sums;
use crate::superblock::{Extent, ParsedSuperblock, Superblock};
use crate::words::round_up;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

/// The number of bytes after which a step ends, once its frame or chunk is complete.
const STEP_BYTES: u64 = 256 << 10;

/// Interval between two checks for new frames, and the longest pause between two steps.
const NEW_FRAMES_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between the beginnings of two passes. A pass may take as long again before any block
/// has gone unread for a minute.
const PASS_INTERVAL: Duration = Duration::from_secs(30);

/// Delay of the first pass, which keeps it out of the takeover.
const FIRST_PASS_DELAY: Duration = Duration::from_secs(3);

/// Pause after damage was found, unless a repair ends it.
const DAMAGE_PAUSE: Duration = Duration::from_secs(5);

/// The pause after a step, as a multiple of its duration, without and with commits.
const IDLE_PAUSE_FACTOR: u32 = 4;
const BUSY_PAUSE_FACTOR: u32 = 64;
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// A part of a log that a takeover reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Part {
    /// A copy of the newest superblock.
    Superblock,
    /// The newest catalogue.
    Catalogue,
    /// The newest checkpoint.
    Checkpoint,
    /// The object with this name.
    Object(String),
    /// The frame that begins with this LSN, or the head before it.
    Frame(Lsn),
    /// The blocks in which recovery searches for later frames.
    UnusedBlocks,
}

/// A place that is unreadable, or differs from what was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Damage {
    /// What is stored there.
    pub part: Part,
    pub(super) range: Range<u64>,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.part {
            Part::Superblock => f.write_str("a copy of the superblock"),
            Part::Catalogue => f.write_str("the catalogue"),
            Part::Checkpoint => f.write_str("the checkpoint"),
            Part::Object(name) => write!(f, "the object {name}"),
            Part::Frame(lsn) => write!(f, "the frame of LSN {lsn}"),
            Part::UnusedBlocks => f.write_str("the unused end of a segment"),
        }?;
        write!(f, " at byte {}", self.range.start)
    }
}

/// A conclusion of the verifier.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// A whole pass has found no damage.
    Intact,
    /// A step has found damage. It is found again until it is repaired.
    Damaged(Damage),
    /// Another owner has claimed the log. The handle is poisoned.
    Superseded(Rival),
}

/// A claim that is at least as new as a handle's own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rival {
    epoch: Epoch,
    owner: Owner,
}

impl fmt::Display for Rival {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (epoch, node) = (self.epoch, self.owner.node);
        ClaimError::Lost { epoch, node }.fmt(f)
    }
}

/// The next part that a pass reads.
#[derive(Clone, Copy, Debug)]
enum Stage {
    Roots,
    /// The index among the chunks of the checkpoint and the objects.
    Chunk(usize),
    Frames {
        from: Place,
        until: Lsn,
    },
    /// The offset in the current segment.
    Unused(u64),
}

/// A place between two frames, or without a cursor the beginning of a segment.
#[derive(Clone, Copy, Debug, Default)]
struct Place {
    generation: Generation,
    cursor: Option<Cursor>,
}

/// The progress and the schedule of the verification of one log handle. Times count from its claim.
#[derive(Debug)]
pub struct Verifier {
    reads_unused: bool,
    due: Duration,
    new_frames: Place,
    new_frames_due: Duration,
    rival_due: Duration,
    pass: Option<Stage>,
    pass_due: Duration,
    /// Whether the pass has the next step. It alternates with the new frames, so neither starves.
    is_turn_of_pass: bool,
    /// The end of the log at the previous step.
    durable: Lsn,
}

impl Verifier {
    /// Creates the verifier of a log that has just been claimed.
    pub fn new<S: Storage>(log: &Log<S>) -> Self {
        let state = log.lock();
        Self {
            reads_unused: true,
            due: NEW_FRAMES_INTERVAL,
            new_frames: Place {
                generation: state.tail.generation,
                cursor: None,
            },
            new_frames_due: Duration::ZERO,
            rival_due: Duration::ZERO,
            pass: None,
            pass_due: FIRST_PASS_DELAY,
            is_turn_of_pass: false,
            durable: state.durable,
        }
    }

    /// Leaves out the unused blocks, for a log whose next owner can [`survey`] it.
    ///
    /// [`survey`]: crate::maintenance::survey
    pub const fn skip_unused_blocks(&mut self) {
        self.reads_unused = false;
    }

    /// Returns when the next step is due.
    #[must_use]
    pub const fn due(&self) -> Duration {
        self.due
    }

    /// Begins a new pass at once, to confirm a repair.
    pub const fn restart(&mut self) {
        (self.due, self.pass_due, self.pass) = (Duration::ZERO, Duration::ZERO, None);
    }

    /// Reads the next piece, if one is due. No frame may be written meanwhile.
    ///
    /// # Errors
    /// Fails if a read was [inconclusive](OpenError::is_inconclusive). The next step repeats it.
    pub fn step<S: Storage>(
        &mut self,
        log: &Log<S>,
        clock: impl Fn() -> Duration,
    ) -> Result<Option<Verdict>, OpenError> {
        self.step_through(log, &log.storage, clock)
    }

    /// Like [`Self::step`], but reads through another handle of the log's region.
    ///
    /// # Errors
    /// See [`Self::step`].
    pub fn step_through<S: Storage>(
        &mut self,
        log: &Log<S>,
        storage: &dyn Storage,
        clock: impl Fn() -> Duration,
    ) -> Result<Option<Verdict>, OpenError> {
        let began = clock();
        if began < self.due {
            return Ok(None);
        }
        self.due = began + NEW_FRAMES_INTERVAL;
        let roots = log.lock_roots();
        if log.check_usable(&log.lock()).is_err() {
            return Ok(None);
        }
        let storage = CheckedReads::new(storage);
        let reading = Reading {
            log,
            roots: &roots,
            storage: &storage,
        };
        if began >= self.rival_due {
            self.rival_due = began + NEW_FRAMES_INTERVAL;
            // A claim that skips epochs uses this slot too.
            let slot = Layout::slot_of(log.epoch.next());
            let later = reading.rival_at(log.layout().superblock(slot, 0, 0), BANKS_PER_SLOT);
            storage.check()?;
            if let Some(rival) = later {
                return Ok(Some(reading.yield_to(rival)));
            }
        }
        match self.advance(&reading, began) {
            Ok(is_complete) => {
                self.schedule(began, clock(), log.position().durable);
                storage.check()?;
                Ok(is_complete.then_some(Verdict::Intact))
            }
            Err(damage) => {
                // EIO is a medium error only if another block can be read.
                let _any_read_counts = reading.read(log.layout().scratch(), 1);
                storage.check()?;
                // Two claims that did not see each other have the same epoch and place.
                if damage.part == Part::Superblock
                    && let Some(rival) = reading.rival_at(damage.range.start, 1)
                {
                    return Ok(Some(reading.yield_to(rival)));
                }
                self.restart();
                self.due = clock() + DAMAGE_PAUSE;
                Ok(Some(Verdict::Damaged(damage)))
            }
        }
    }

    /// Returns whether this step has completed a pass.
    fn advance<S: Storage>(
        &mut self,
        reading: &Reading<'_, S>,
        now: Duration,
    ) -> Result<bool, Damage> {
        if self.pass.is_none() && now >= self.pass_due {
            (self.pass, self.pass_due) = (Some(Stage::Roots), now + PASS_INTERVAL);
        }
        self.is_turn_of_pass = !self.is_turn_of_pass || now < self.new_frames_due;
        let Some(stage) = self.pass.filter(|_| self.is_turn_of_pass) else {
            if !reading.frames(&mut self.new_frames, Lsn(u64::MAX))? {
                self.new_frames_due = now + NEW_FRAMES_INTERVAL;
            }
            return Ok(false);
        };
        self.pass = match stage {
            Stage::Roots => reading.roots().map(|()| Some(Stage::Chunk(0)))?,
            Stage::Chunk(index) if reading.chunk(index)? => Some(Stage::Chunk(index + 1)),
            Stage::Chunk(_) => Some(Stage::Frames {
                from: Place::default(),
                until: reading.log.position().durable,
            }),
            Stage::Frames { mut from, until } => {
                if reading.frames(&mut from, until)? {
                    Some(Stage::Frames { from, until })
                } else {
                    self.reads_unused.then_some(Stage::Unused(0))
                }
            }
            Stage::Unused(from) => reading.unused(from)?.map(Stage::Unused),
        };
        Ok(self.pass.is_none())
    }

    fn schedule(&mut self, began: Duration, now: Duration, durable: Lsn) {
        let factor = if std::mem::replace(&mut self.durable, durable) == durable {
            IDLE_PAUSE_FACTOR
        } else {
            BUSY_PAUSE_FACTOR
        };
        let pause = now.saturating_sub(began) * factor;
        self.due = now + pause.clamp(PAUSE_MIN, NEW_FRAMES_INTERVAL);
        if self.pass.is_none() {
            self.due = self.due.max(self.new_frames_due);
        }
    }
}

/// Returns whether a checkpoint would at least halve what a pass reads, and save it a step.
pub fn is_mostly_records<S: Storage>(log: &Log<S>) -> bool {
    let roots = log.lock_roots();
    let checkpoint = roots.catalogue.state.as_ref().map_or(0, |one| one.bytes);
    let extents = needed_extents(log, &roots).into_iter();
    extents.map(|extent| u64::from(extent.end)).sum::<u64>() > STEP_BYTES.max(checkpoint.into())
}

/// Returns the extents with records that the checkpoint does not cover.
fn needed_extents<S: Storage>(log: &Log<S>, roots: &Roots) -> Vec<Extent> {
    let covered = roots.catalogue.state.as_ref().map_or(Lsn(0), |one| one.lsn);
    let mut extents = log.lock().extents.clone();
    extents.retain(|extent| extent.end_lsn > covered.next());
    extents
}

/// The reads of one step.
struct Reading<'a, S> {
    log: &'a Log<S>,
    roots: &'a Roots,
    storage: &'a CheckedReads<'a>,
}

impl<S: Storage> Reading<'_, S> {
    fn read(&self, offset: u64, bytes: u64) -> Option<Aligned> {
        let blocks = round_up(bytes, self.log.layout().block());
        let mut buffer = Aligned::zeroed(usize::try_from(blocks).ok()?);
        self.storage.read_at(offset, &mut buffer).ok()?;
        buffer.resize(usize::try_from(bytes).ok()?);
        Some(buffer)
    }

    fn check(
        &self,
        part: Part,
        offset: u64,
        bytes: u64,
        is_intact: impl FnOnce(&[u8]) -> bool,
    ) -> Result<(), Damage> {
        if self.read(offset, bytes).is_some_and(|it| is_intact(&it)) {
            return Ok(());
        }
        let range = offset..offset + bytes;
        Err(Damage { part, range })
    }

    fn check_sums(&self, part: Part, offset: u64, bytes: u32, sums: Sums) -> Result<(), Damage> {
        let seed = self.log.shared.object_seed(offset);
        self.check(part, offset, bytes.into(), |it| Sums::of(seed, it) == sums)
    }

    /// Returns another owner's claim of this or a later epoch, from `count` adjacent places.
    fn rival_at(&self, first: u64, count: u64) -> Option<Rival> {
        let (own, guards) = (&self.roots.superblock, self.log.shared.guards);
        let spacing = own.format.superblock_spacing();
        let bytes = self.read(first, spacing * count)?;
        let step = usize::try_from(spacing).ok()?;
        let mut places = bytes.chunks(step).zip((first..).step_by(step));
        places.find_map(|(bytes, offset)| {
            let ParsedSuperblock::Valid(found) = Superblock::parse(bytes, offset, guards) else {
                return None;
            };
            let is_rival = found.id == own.id
                && found.epoch >= own.epoch
                && found.incarnation != own.incarnation;
            let (epoch, owner) = (found.epoch, found.owner);
            is_rival.then_some(Rival { epoch, owner })
        })
    }

    fn yield_to(&self, rival: Rival) -> Verdict {
        let _later_writes_report_it = self.log.fail(rival.to_string(), true);
        Verdict::Superseded(rival)
    }

    fn roots(&self) -> Result<(), Damage> {
        let (layout, guards) = (self.log.layout(), self.log.shared.guards);
        let superblock = &self.roots.superblock;
        for offset in superblocks::copy_offsets(layout, superblock, guards) {
            let is_same = |read: &[u8]| read == superblock.emit(offset, guards);
            self.check(Part::Superblock, offset, SUPERBLOCK_BYTES as u64, is_same)?;
        }
        superblock.catalogues[0].map_or(Ok(()), |newest| {
            let offset = layout.catalogue(newest.slot.into());
            self.check_sums(Part::Catalogue, offset, newest.bytes, newest.sums)
        })
    }

    /// Checks one chunk, or returns `false` if there are not that many.
    fn chunk(&self, index: usize) -> Result<bool, Damage> {
        let (layout, catalogue) = (self.log.layout(), &self.roots.catalogue);
        let size = layout.format().chunk_bytes;
        let named = catalogue.objects.iter().map(|(name, it)| (Some(name), it));
        let objects = named.chain(catalogue.state.iter().map(|it| (None, it)));
        let mut chunks = objects.flat_map(|(name, object)| {
            let chunks = object.chunks.iter().zip(0..);
            chunks.map(move |(chunk, n)| (name, chunk, size.min(object.bytes - n * size)))
        });
        let Some((name, chunk, bytes)) = chunks.nth(index) else {
            return Ok(false);
        };
        let part = name.cloned().map_or(Part::Checkpoint, Part::Object);
        self.check_sums(part, layout.chunk(chunk.index), bytes, chunk.sums)?;
        Ok(true)
    }

    /// Checks the next frames and advances `place`. Returns whether more follow up to `until`.
    fn frames(&self, place: &mut Place, until: Lsn) -> Result<bool, Damage> {
        let mut extents = needed_extents(self.log, self.roots).into_iter();
        let resumed = |extent: &Extent| {
            let is_same = extent.generation == place.generation;
            place.cursor.filter(|_| is_same)
        };
        let is_left = |extent: &Extent| {
            extent.generation >= place.generation
                && resumed(extent).is_none_or(|cursor| cursor.at < extent.end.into())
        };
        let Some(extent) = extents.find(is_left) else {
            return Ok(false);
        };
        let cursor = self.frames_of(&extent, resumed(&extent))?;
        (place.generation, place.cursor) = (extent.generation, Some(cursor));
        let has_more = cursor.at < extent.end.into() || extents.next().is_some();
        Ok(has_more && cursor.expected.lsn <= until)
    }

    fn frames_of(&self, extent: &Extent, from: Option<Cursor>) -> Result<Cursor, Damage> {
        let (shared, generation) = (self.log.shared, extent.generation);
        let end = u64::from(extent.end).min(from.map_or(0, |from| from.at) + STEP_BYTES);
        let reader = SegmentReader::new(self.storage, shared, generation, WindowBuffers::default());
        let mut reader = reader.with_expected_end(end).without_surplus();
        let segment = reader.to_region_offset(0);
        let damage = |at, lsn| Damage {
            part: Part::Frame(lsn),
            range: segment + at..segment + end,
        };
        let first = || {
            let expected = ExpectedHeader {
                epoch: extent.epoch,
                incarnation: extent.incarnation,
                number: 0,
                lsn: extent.first_lsn,
                previous: Some(reader.head()?.sum),
            };
            let at = HEAD_BYTES as u64;
            Some(Cursor { at, expected })
        };
        let mut cursor = from.or_else(first).ok_or(damage(0, extent.first_lsn))?;
        while cursor.at < end {
            match reader.next_frame(cursor.at, cursor.expected) {
                Some(frame) if !frame.repaired => cursor = cursor.after(&frame),
                Some(_) | None => return Err(damage(cursor.at, cursor.expected.lsn)),
            }
        }
        Ok(cursor)
    }

    /// Reads blocks whose unreadability recovery could not blame on a torn write. Returns the
    /// offset of the next ones.
    fn unused(&self, from: u64) -> Result<Option<u64>, Damage> {
        let (layout, tail) = (self.log.layout(), self.log.lock().tail);
        let block = layout.block();
        let from = from.max(round_up(tail.end + longest_write(block), block));
        let end = layout.format().segment_bytes.min(from + STEP_BYTES);
        if from >= end {
            return Ok(None);
        }
        let segment = layout.segment(layout.ring_index(tail.generation));
        self.check(Part::UnusedBlocks, segment + from, end - from, |_| true)?;
        Ok(Some(end))
    }
}
