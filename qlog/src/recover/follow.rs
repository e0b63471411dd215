//! Reads a log while its owner writes it. See `FORMAT.md`, "Following".
//!
//! ```text
//!   superblocks ─┬─ same epoch ─► read on from the cursor, and any new checkpoint ─┬─► confirmed
//!                └─ otherwise, or in doubt ─► read as recovery does ───────────────┘   records
//! ```
//!
//! Invariants:
//! * A frame or a checkpoint is delivered only once a later write proves that it was flushed.
//! * Damage is reported only if several reads in a row find the same, under the same superblock.
//! * A failed read changes nothing.

use super::chain::{self, Chain};
use super::cursor::Cursor;
use super::reader::{ExpectedHeader, SegmentReader};
use super::{Entry, LogContext, Replay, WindowBuffers, heads, roots, state};
use crate::buffer::Aligned;
use crate::error::{Corrupt, OpenError};
use crate::frame::{self, Kind, Records};
use crate::guards::Guards;
use crate::ids::{Epoch, Generation, Lsn};
use crate::layout::superblock_offset;
use crate::segment::HEAD_BYTES;
use crate::storage::{CheckedReads, InconclusiveRead, Storage};
use crate::superblock::{CatalogueRef, Cluster, Superblock};
use crate::terms;
use std::io;

/// The number of equal findings in a row that establish damage. Whatever contradicted a missing
/// frame in one read was written after that frame, so the next read finds an intact one.
const FINDINGS_MIN: usize = 3;
/// The number of reads after which a log that keeps changing is left for later.
const ATTEMPTS_MAX: usize = 6;

/// A reader's place in a log. After each [`Self::read`], call `catch_up`.
#[derive(Default)]
pub struct Follower(Option<View>);

/// The state to which the next records apply.
#[derive(Clone, Default, Debug)]
pub(crate) enum Base {
    /// The state after the records that were taken last.
    #[default]
    Unchanged,
    /// That of a new log.
    Empty,
    /// A checkpoint, with the last record that it covers.
    Checkpoint(Lsn, Aligned),
}

#[derive(Clone)]
struct View {
    superblock: Superblock,
    /// The second copies of all superblocks, as they were before `superblock` was read.
    fingerprint: Option<Aligned>,
    /// The catalogue behind the reader's state. It lags while the newest is not confirmed.
    catalogue: Option<CatalogueRef>,
    /// The last epoch that is known to have used `catalogue`, if that lags.
    lags_in: Option<Epoch>,
    /// The newest catalogue when the whole log was read. An earlier epoch may have written it.
    inherited: Option<CatalogueRef>,
    /// A checkpoint that only repeats the records, until the reader has checked that it restores.
    summary: Option<(Lsn, Aligned)>,
    base: Base,
    /// The records from `first` to `end`, which were not taken yet, encoded as in a frame.
    records: Vec<u8>,
    first: Lsn,
    /// The first record that a power cut may still undo.
    confirmed: Lsn,
    end: Lsn,
    generation: Generation,
    /// The segments that the log has gone through. Those before the epoch's start may be free.
    generations: Vec<Generation>,
    /// The place of the next frame, unless nobody has claimed the log.
    cursor: Option<Cursor>,
}

impl Follower {
    /// Reads what the log has gained. If that is nothing, it takes four or five small reads.
    ///
    /// # Errors
    /// As for [`crate::open`]. The error is also inconclusive if the owner overtakes the reader.
    pub fn read(&mut self, storage: &dyn Storage) -> Result<(), OpenError> {
        let mut findings = Vec::new();
        for _ in 0..ATTEMPTS_MAX {
            let mut seen = None;
            match CheckedReads::run_checked_pass(storage, |it| self.attempt(it, &mut seen)) {
                Ok(Some(view)) => {
                    self.0 = Some(view);
                    return Ok(());
                }
                Ok(None) => findings.clear(),
                Err(error) if error.is_inconclusive() || matches!(error, OpenError::NotALog) => {
                    return Err(error);
                }
                Err(error) => {
                    // What lies beyond the damage grows with the log.
                    let finding = if let OpenError::Corrupt(damage) = &error {
                        (seen, Some((damage.first_lost, damage.range.start)))
                    } else {
                        (seen, None)
                    };
                    findings.retain(|earlier| *earlier == finding);
                    findings.push(finding);
                    if findings.len() == FINDINGS_MIN {
                        return Err(error);
                    }
                }
            }
        }
        let why = InconclusiveRead("its owner writes faster than it can be read".to_owned());
        Err(OpenError::Read {
            what: "the log",
            offset: 0,
            source: io::Error::other(why),
        })
    }

    /// Returns the state to which the next records apply.
    pub(crate) fn take_base(&mut self) -> Base {
        (self.0.as_mut()).map_or(Base::Unchanged, |view| std::mem::take(&mut view.base))
    }

    /// Passes a new checkpoint that is not the base to `check`, until that succeeds.
    pub(crate) fn check_summary<E>(
        &mut self,
        check: impl FnOnce(Lsn, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        if let Some(view) = &mut self.0
            && let Some((upto, snapshot)) = &view.summary
        {
            check(*upto, snapshot)?;
            view.summary = None;
        }
        Ok(())
    }

    /// Passes each newly confirmed record to `apply`.
    ///
    /// # Errors
    /// The first error of `apply`. The follower must then be dropped.
    pub(crate) fn take_records<E>(
        &mut self,
        mut apply: impl FnMut(Lsn, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some(view) = &mut self.0 else {
            return Ok(());
        };
        let mut records = Records::new(&view.records);
        for (lsn, record) in (view.first.0..view.confirmed.0).zip(&mut records) {
            apply(Lsn(lsn), record)?;
        }
        let taken = view.records.len() - records.remaining_bytes();
        (view.records, view.first) = (view.records.split_off(taken), view.confirmed);
        Ok(())
    }

    /// Returns the records that were read but not taken. A successor would replay them.
    pub fn unconfirmed(&self) -> impl Iterator<Item = (Lsn, &[u8])> {
        (self.0.iter()).flat_map(|view| (view.first.0..).map(Lsn).zip(Records::new(&view.records)))
    }

    /// Returns the last record that was taken, or 0.
    #[must_use]
    pub fn position(&self) -> Lsn {
        Lsn(self.0.as_ref().map_or(0, |view| view.first.0 - 1))
    }

    /// Returns the log's label, once it has been read.
    #[must_use]
    pub fn cluster(&self) -> Option<&Cluster> {
        Some(&self.0.as_ref()?.superblock.cluster)
    }

    /// Returns the last owner's node, the first epoch of its term, and the value that it
    /// advertises, unless it has closed the log.
    #[must_use]
    pub fn owner(&self) -> Option<(u32, Epoch, Vec<u8>)> {
        let superblock = &self.0.as_ref()?.superblock;
        let (term, value) = terms::current(superblock);
        let is_open = superblock.epoch > Epoch(0) && superblock.clean.is_none();
        is_open.then_some((superblock.owner.node, term, value))
    }

    /// Returns a term before which all are over, with every change that they will ever store
    /// confirmed, or 0. That needs the claim of this term, which voids their late writes, and a
    /// write after it, which proves that no power cut can undo the claim.
    #[must_use]
    pub fn settled_below(&self) -> Epoch {
        let is_proved = |view: &&View| {
            let has_frame = view.cursor.is_some_and(|it| it.expected.number > 0);
            // An unconfirmed checkpoint of this term holds no unknown change of an earlier one.
            let has_earlier_changes = view.catalogue == view.superblock.catalogues[0]
                || view.lags_in >= Some(terms::current(&view.superblock).0);
            (has_frame || view.superblock.clean.is_some()) && has_earlier_changes
        };
        let view = self.0.as_ref().filter(is_proved);
        view.map_or(Epoch(0), |view| terms::current(&view.superblock).0)
    }

    /// Reads once, and notes the superblock in `seen`. Returns `None` if the owner interfered.
    fn attempt(
        &self,
        storage: &CheckedReads<'_>,
        seen: &mut Option<Superblock>,
    ) -> Result<Option<View>, OpenError> {
        let known = self.0.as_ref();
        let fingerprint = known.and_then(|known| read_fingerprint(storage, &known.superblock));
        let is_current = |known: &&View| {
            fingerprint.is_some() && fingerprint.as_deref() == known.fingerprint.as_deref()
        };
        let unchanged = known.filter(is_current).map(|it| it.superblock.clone());
        let superblock = unchanged.map_or_else(|| newest_superblock(storage), Ok)?;
        // A checkpoint during the read may have replaced the state, and so the base of the later
        // records. It may also have overwritten the checkpoint that was being read.
        let has_same_checkpoint = |view: &View| {
            newest_superblock(storage).map(|now| now.catalogues == view.superblock.catalogues)
        };
        if let Some(known) = known
            && let Some(view) = known.continued(storage, superblock)
        {
            let is_idle = (view.end, view.catalogue) == (known.end, known.catalogue);
            let is_consistent = is_idle || has_same_checkpoint(&view)?;
            return Ok(is_consistent.then_some(View {
                fingerprint,
                ..view
            }));
        }
        let superblock = seen.insert(newest_superblock(storage)?);
        let known = known.filter(|it| it.superblock.id == superblock.id);
        let view = View::load(storage, superblock, known)?;
        Ok(has_same_checkpoint(&view)?.then_some(view))
    }
}

impl View {
    /// Reads the whole log, and keeps what the reader of `known` lacks.
    fn load(
        storage: &CheckedReads<'_>,
        superblock: &Superblock,
        known: Option<&Self>,
    ) -> Result<Self, OpenError> {
        let (mut contents, chain) = Contents::read(storage, superblock, known)?;
        let end = chain.next.max(contents.covered.next());
        let mut lags_in = None;
        if known.is_none_or(|known| known.catalogue != contents.catalogue)
            && let Some(earlier) = before_unconfirmed_checkpoint(storage, superblock, end)
            // If that cannot be read, no power cut can bring it back either.
            && let Ok((confirmed, chain)) = Contents::read(storage, &earlier, known)
            && chain.next == end
            && !confirmed.used_fallback
        {
            (contents, lags_in) = (confirmed, Some(earlier.epoch));
        }
        let confirmed_before = known.map_or(Lsn(1), |known| known.confirmed);
        if end < confirmed_before {
            return Err(OpenError::Corrupt(Corrupt {
                what: "the log has lost records that were read from it earlier".to_owned(),
                range: 0..superblock.format.region_bytes,
                first_lost: end,
                later: None,
            }));
        }
        let confirmed = chain
            .last_frame
            .max(superblock.durable)
            .max(confirmed_before);
        let used = chain.extents.iter().map(|extent| extent.generation);
        Ok(Self {
            superblock: superblock.clone(),
            fingerprint: None,
            catalogue: contents.catalogue,
            lags_in,
            inherited: superblock.catalogues[0],
            summary: None,
            base: contents.base,
            records: contents.records,
            first: contents.first,
            confirmed: confirmed.max(contents.first).min(end),
            end,
            generation: chain.last,
            generations: used.chain([chain.last]).collect(),
            cursor: chain.end,
        })
    }

    /// Adds the frames after the cursor, and a new checkpoint. Returns `None` if the whole log must
    /// be read.
    fn continued(&self, storage: &CheckedReads<'_>, superblock: Superblock) -> Option<Self> {
        let identity = |it: &Superblock| (it.id, it.format, it.epoch, it.incarnation);
        if identity(&superblock) != identity(&self.superblock) {
            return None;
        }
        let mut view = Self {
            superblock,
            ..self.clone()
        };
        let start = view.superblock.start;
        view.generations.retain(|it| *it >= start);
        if let Some(mut cursor) = view.cursor {
            while view.read_segment(storage, &mut cursor)? {}
            view.cursor = Some(cursor);
        }
        view.confirmed = view.confirmed.max(view.superblock.durable);
        if view.confirmed > view.end || view.generation < start {
            return None;
        }
        let has_changed = view.end > self.end || view.superblock != self.superblock;
        if has_changed && view.catalogue != view.superblock.catalogues[0] {
            view.adopt_checkpoint(storage)?;
        }
        Some(view)
    }

    /// Reads the newest confirmed checkpoint. If it may hold a change that no record describes, it
    /// becomes the base. Returns `None` if it is unreadable, or if later records were taken.
    fn adopt_checkpoint(&mut self, storage: &CheckedReads<'_>) -> Option<()> {
        let earlier = before_unconfirmed_checkpoint(storage, &self.superblock, self.end);
        let reference = earlier.as_ref().unwrap_or(&self.superblock).catalogues[0];
        self.lags_in = earlier.as_ref().map(|earlier| earlier.epoch);
        if reference == self.catalogue {
            return Some(());
        }
        let shared = LogContext::of(&self.superblock, Guards::ALL_ON);
        let newer = reference.filter(|new| self.catalogue.is_none_or(|it| it.number < new.number));
        let catalogue = state::read_catalogue(storage, &shared, newer?).ok()?;
        let checkpoint = catalogue.state?;
        let first = checkpoint.lsn.next();
        if !(self.first..=self.confirmed).contains(&first) {
            return None;
        }
        let bytes = state::read_object(storage, &shared, &checkpoint, "a checkpoint").ok()?;
        // Such a change is written twice, and its epoch ends if that fails. So a single checkpoint
        // that a record of its epoch follows has none.
        let is_single = catalogue.number == self.catalogue.map_or(0, |it| it.number) + 1;
        self.catalogue = reference;
        if is_single && earlier.is_none() && reference != self.inherited && self.end > first {
            self.summary = Some((checkpoint.lsn, bytes));
            return Some(());
        }
        let mut records = Records::new(&self.records);
        (self.first.0..first.0).zip(&mut records).for_each(drop);
        let covered = self.records.len() - records.remaining_bytes();
        (self.records, self.first) = (self.records.split_off(covered), first);
        (self.base, self.summary) = (Base::Checkpoint(checkpoint.lsn, bytes), None);
        Some(())
    }

    /// Reads to the end of the current segment. Returns whether the log continues in another, or
    /// `None` if a frame seems to be missing.
    fn read_segment(&mut self, storage: &CheckedReads<'_>, cursor: &mut Cursor) -> Option<bool> {
        let shared = LogContext::of(&self.superblock, Guards::ALL_ON);
        let (layout, generation) = (&shared.layout, self.generation);
        let sealed = self.superblock.sealed.iter().map(|it| it.generation);
        let own = self.generations.iter().copied();
        let in_use = layout.ring_set(sealed.chain(own.filter(|it| *it >= self.superblock.start)));
        // The head is read first, because it is written after the last frame of this segment.
        let mut next = self
            .superblock
            .possible_successors(layout, generation, in_use)
            .to_vec();
        next.dedup();
        let head_of = |next| heads::read_head(storage, &shared, layout.ring_index(next));
        let found = Vec::from_iter(next.into_iter().flatten().map(head_of));
        let successor = heads::successor(&self.superblock, &found, generation);

        let reach = |cursor: &Cursor| cursor.at + 2 * layout.block();
        let mut reader = SegmentReader::new(storage, shared, generation, WindowBuffers::default())
            .with_expected_end(reach(cursor));
        while let Some(frame) = reader.next_frame(cursor.at, cursor.expected) {
            if frame.header.first_lsn != self.end {
                return None;
            }
            if frame.header.kind == Kind::Data {
                self.records.extend(reader.body(&frame));
            }
            (self.confirmed, self.end) = (self.end, frame.header.end_lsn());
            *cursor = cursor.after(&frame);
        }
        let Some(head) = successor else {
            let later = reader.later_frame_within(cursor.at, cursor.expected, reach(cursor));
            return later.is_none().then_some(false);
        };
        if !cursor.is_continued_by(generation, &head) {
            return None;
        }
        self.generation = head.generation;
        self.generations.push(head.generation);
        *cursor = Cursor {
            at: HEAD_BYTES as u64,
            expected: ExpectedHeader {
                number: 0,
                previous: Some(head.sum),
                ..cursor.expected
            },
        };
        Some(true)
    }
}

/// What a reader lacks of the log that one superblock describes.
struct Contents {
    catalogue: Option<CatalogueRef>,
    /// The last record that the checkpoint covers.
    covered: Lsn,
    /// Whether the newest checkpoint failed verification.
    used_fallback: bool,
    base: Base,
    first: Lsn,
    records: Vec<u8>,
}

impl Contents {
    fn read(
        storage: &CheckedReads<'_>,
        superblock: &Superblock,
        known: Option<&View>,
    ) -> Result<(Self, Chain), OpenError> {
        let (shared, mut notes) = (LogContext::of(superblock, Guards::ALL_ON), Vec::new());
        let checkpoint = state::load(storage, &shared, superblock, &mut notes)?.state;
        let covered = checkpoint.as_ref().map_or(Lsn(0), |(upto, _)| *upto);
        let catalogue = superblock.catalogues[0];
        // Another owner may have continued a restored log, with other records under the same LSNs.
        let known = known.filter(|it| it.superblock.incarnation == superblock.incarnation);
        let known = known.filter(|it| it.catalogue == catalogue && it.first > covered);
        let (base, first) = match (known, checkpoint) {
            (Some(known), _) => (known.base.clone(), known.first),
            (None, Some((upto, bytes))) => (Base::Checkpoint(upto, bytes), upto.next()),
            (None, None) => (Base::Empty, Lsn(1)),
        };
        let mut contents = Self {
            catalogue,
            covered,
            used_fallback: !notes.is_empty(),
            base,
            first,
            records: Vec::new(),
        };
        let (heads, spare) = (heads::read_heads(storage, &shared), Aligned::default());
        let chain = chain::walk(
            storage,
            &shared,
            superblock,
            covered,
            &mut contents,
            &mut notes,
            heads,
            spare,
        )?;
        Ok((contents, chain))
    }
}

impl Replay for Contents {
    fn checkpoint(&mut self, _upto: Lsn, _state: &[u8]) {}

    fn record(&mut self, entry: Entry<'_>) {
        if entry.lsn >= self.first {
            frame::push_record(&mut self.records, entry.bytes);
        }
    }
}

/// Returns the superblock before the newest checkpoint, if only claims have followed that. The
/// checkpoint may then be in the disk's cache, and may hold a change that no record describes.
fn before_unconfirmed_checkpoint(
    storage: &CheckedReads<'_>,
    newest: &Superblock,
    end: Lsn,
) -> Option<Superblock> {
    let lineage = roots::read_lineage(storage, newest);
    let mut pairs = lineage.windows(2).take_while(|pair| pair[0].durable == end);
    let pair = pairs.find(|pair| pair[0].incarnation == pair[1].incarnation)?;
    (pair[0].catalogues != pair[1].catalogues).then(|| pair[1].clone())
}

fn newest_superblock(storage: &CheckedReads<'_>) -> Result<Superblock, OpenError> {
    let newest = roots::read_newest_superblock(storage, Guards::ALL_ON, &mut Vec::new())?;
    newest.check_active().map(|()| newest)
}

fn read_fingerprint(storage: &CheckedReads<'_>, known: &Superblock) -> Option<Aligned> {
    let region = known.format.region_bytes;
    let offset = superblock_offset(known.format.superblock_spacing(), region, 0, 1);
    let mut bytes = Aligned::zeroed(usize::try_from(region - offset).ok()?);
    storage.read_at(offset, &mut bytes).ok()?;
    Some(bytes)
}
