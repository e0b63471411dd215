//! Walks the log's segments in order: first the sealed segments of earlier epochs, then the
//! segments of the last epoch.
//!
//! A sealed segment must reach exactly its recorded end. The last epoch's segments are linked by
//! their heads. `tail` determines the end of the final segment: the point after which no write can
//! have been acknowledged.

use super::cursor::Cursor;
use super::heads::{closed_segment_reach, successor, unknown_epoch_error};
use super::read_ahead::{self, Piece, ReadAhead};
use super::reader::{ExpectedHeader, SegmentReader, VerifiedFrame, second_frame_bound};
use super::tail::{self, SegmentEnding};
use super::window::{SegmentSpan, WindowBuffers};
use super::{Entry, LogContext, Note, Replay};
use crate::buffer::Aligned;
use crate::error::{Corrupt, OpenError};
use crate::frame::{Header, Kind, Records};
use crate::guards::Guard;
use crate::ids::{Epoch, Generation, Lsn};
use crate::segment::{HEAD_BYTES, Head};
use crate::storage::Storage;
use crate::superblock::{Extent, Superblock};
use crate::words::to_u32;
use std::collections::BTreeSet;

/// The result of walking the segments.
pub(crate) struct Chain {
    /// Every segment with records, sealed ones first.
    pub(crate) extents: Vec<Extent>,
    pub(crate) last: Generation,
    pub(crate) highest: Generation,
    pub(crate) next: Lsn,
    /// Whether no later write proves that the last records, or a claim without any, were flushed.
    pub(crate) is_last_unproved: bool,
    /// The first LSN of the last frame. That frame proves that all earlier records were flushed.
    pub(crate) last_frame: Lsn,
    /// The place of the last owner's next frame, if there was an owner.
    pub(crate) end: Option<Cursor>,
}

/// Replays the records after `covered`, walking every segment that holds any of them. `spare` is a
/// buffer that this function may reuse.
#[expect(clippy::too_many_arguments, reason = "there are only three callers")]
pub(crate) fn walk<S: Storage>(
    storage: &S,
    shared: &LogContext,
    superblock: &Superblock,
    covered: Lsn,
    replay: &mut dyn Replay,
    notes: &mut Vec<Note>,
    heads: Vec<Option<Head>>,
    spare: Aligned,
) -> Result<Chain, OpenError> {
    let plan = plan_reads(shared, superblock, covered, &heads);
    let mut read_ahead = read_ahead::allocate_buffer(&plan);
    let slots = &mut *read_ahead;
    std::thread::scope(move |scope| {
        let ahead = ReadAhead::start(scope, storage, *shared, plan, slots);
        SegmentWalker {
            storage,
            shared,
            superblock,
            covered,
            replay,
            notes,
            unknown_epoch: unknown_epoch_error(shared, superblock, &heads),
            heads,
            next: None,
            memory: WindowBuffers::new(
                SegmentSpan::of(&shared.layout, superblock.start),
                spare,
                ahead,
            ),
            fully_read: Vec::new(),
            before_seal: None,
            is_last_unproved: false,
            last_frame: Lsn(0),
            end: None,
        }
        .walk_whole_log()
    })
}

/// Uses the segment heads to predict the reads: the segments are read in order, each up to its end.
fn plan_reads(
    shared: &LogContext,
    superblock: &Superblock,
    covered: Lsn,
    heads: &[Option<Head>],
) -> Vec<Piece> {
    let layout = &shared.layout;
    let pieces = |generation: Generation, end: u64| {
        let ranges = SegmentSpan::of(layout, generation).pieces(end);
        ranges.map(move |range| Piece { range, generation })
    };
    let sealed = superblock.sealed.iter();
    let needed = sealed.filter(|extent| extent.end_lsn > covered.next());
    let mut plan: Vec<_> = needed
        .flat_map(|extent| pieces(extent.generation, u64::from(extent.end)))
        .collect();
    let mut generation = superblock.start;
    let sealed = superblock.sealed.iter().map(|extent| extent.generation);
    let mut in_use = layout.ring_set(sealed.chain([generation]));
    for _ in 0..layout.format().segments {
        let next = successor(superblock, heads, generation);
        let end = expected_end(shared, superblock, generation, next);
        plan.extend(pieces(generation, end));
        let Some(next) = next else { break };
        generation = next.generation;
        in_use = in_use | layout.ring_set([generation]);
    }
    if superblock.clean.is_none() {
        // Recovery also scans the segments that the owner may have started next.
        let next = superblock.possible_successors(layout, generation, in_use);
        let next: BTreeSet<_> = next.into_iter().flatten().collect();
        let reach = second_frame_bound(layout.block());
        plan.extend(next.into_iter().flat_map(|next| pieces(next, reach)));
    }
    plan
}

/// Returns how much of a segment of the last epoch is read if the segment is intact.
fn expected_end(
    shared: &LogContext,
    superblock: &Superblock,
    generation: Generation,
    successor: Option<Head>,
) -> u64 {
    successor
        .map(|head| u64::from(head.previous_end))
        .or_else(|| closed_segment_reach(&shared.layout, superblock, generation))
        .unwrap_or(shared.layout.format().segment_bytes)
}

struct SegmentWalker<'a, S> {
    storage: &'a S,
    shared: &'a LogContext,
    superblock: &'a Superblock,
    /// The last LSN that the checkpoint covers.
    covered: Lsn,
    replay: &'a mut dyn Replay,
    notes: &'a mut Vec<Note>,
    /// The error to report if recovery found an epoch that no superblock records. Replay stops at
    /// that epoch's first LSN, where the earlier epochs were cut off.
    unknown_epoch: Option<Corrupt>,
    heads: Vec<Option<Head>>,
    /// The LSN after the last record visited, or `None` before the first segment.
    next: Option<Lsn>,
    /// The read buffers, reused from one segment to the next.
    memory: WindowBuffers<'a>,
    /// The last epoch's segments that were read completely, and so cannot have been reused.
    fully_read: Vec<u32>,
    /// The end of the last data frame, if a seal frame follows that frame.
    before_seal: Option<Cursor>,
    is_last_unproved: bool,
    last_frame: Lsn,
    end: Option<Cursor>,
}

impl<'a, S: Storage> SegmentWalker<'a, S> {
    /// Walks the whole log. Returns an error if it finds an epoch that no superblock records. Even
    /// then, replays the records before that epoch so that they can be salvaged.
    fn walk_whole_log(mut self) -> Result<Chain, OpenError> {
        let chain = self.walk_segments();
        match (self.unknown_epoch, chain) {
            (None, chain) => chain,
            (Some(ahead), Err(OpenError::Corrupt(damage)))
                if damage.first_lost < ahead.first_lost =>
            {
                Err(Corrupt {
                    first_lost: damage.first_lost,
                    ..ahead
                }
                .into())
            }
            (Some(ahead), _) => Err(ahead.into()),
        }
    }

    fn walk_segments(&mut self) -> Result<Chain, OpenError> {
        let superblock = self.superblock;
        let mut extents = superblock.sealed.clone();
        for extent in &superblock.sealed {
            if extent.end_lsn.0 > self.covered.0 + 1 {
                self.replay_sealed_segment(extent)?;
            }
        }
        let (own, last) = self.replay_last_epoch()?;
        extents.extend(
            own.into_iter()
                .filter(|extent| extent.first_lsn < extent.end_lsn),
        );
        let highest = self
            .heads
            .iter()
            .flatten()
            .map(|head| head.generation)
            .max();
        let sealed = superblock
            .sealed
            .iter()
            .map(|extent| extent.generation)
            .max();
        Ok(Chain {
            extents,
            last,
            highest: highest
                .max(sealed)
                .max(Some(last))
                .expect("the last generation is always present"),
            next: self.next.unwrap_or(superblock.start_lsn),
            is_last_unproved: self.is_last_unproved && superblock.clean.is_none(),
            last_frame: self.last_frame,
            end: self.end,
        })
    }

    fn reader(&mut self, generation: Generation) -> SegmentReader<'a, S> {
        let memory = std::mem::take(&mut self.memory);
        SegmentReader::new(self.storage, *self.shared, generation, memory)
    }

    /// Checks that a segment whose first record is `first` follows the preceding records without a
    /// gap or overlap. Tolerates both among records that the checkpoint covers.
    fn begin_segment(&mut self, first: Lsn, offset: u64) -> Result<(), OpenError> {
        let next = self.next.unwrap_or(self.covered.next());
        let wanted = self.covered.next();
        let what = if first > next && first > wanted {
            format!(
                "records {next} to {} are missing between two segments",
                first.0 - 1
            )
        } else if first < next && next > wanted {
            format!("records {first} to {} are in two segments", next.0 - 1)
        } else {
            return Ok(());
        };
        Err(Corrupt {
            what,
            range: offset..offset,
            first_lost: next.min(first),
            later: Some(first),
        }
        .into())
    }

    /// Replays a segment of an earlier epoch. A later owner recorded where the segment ends when it
    /// claimed the log.
    fn replay_sealed_segment(&mut self, extent: &Extent) -> Result<(), OpenError> {
        let mut reader = self
            .reader(extent.generation)
            .with_expected_end(u64::from(extent.end));
        self.begin_segment(extent.first_lsn, reader.to_region_offset(0))?;
        let first = ExpectedHeader {
            epoch: extent.epoch,
            incarnation: extent.incarnation,
            number: 0,
            lsn: extent.first_lsn,
            previous: None,
        };
        let mut cursor = self.first_cursor(&mut reader, first);
        loop {
            cursor = self.run(&mut reader, cursor, extent.end);
            let whole = cursor.at == u64::from(extent.end)
                && cursor.expected.lsn == extent.end_lsn
                && cursor.expected.previous.is_none_or(|sum| sum == extent.sum);
            if whole || !self.shared.guards.on(Guard::SealedEnd) {
                self.next = Some(cursor.expected.lsn);
                self.memory = reader.into_buffers();
                return Ok(());
            }
            if extent.end_lsn.0 <= self.covered.0 + 1 {
                self.note_covered_damage(&reader, cursor, extent.end_lsn);
                self.next = Some(extent.end_lsn);
                self.memory = reader.into_buffers();
                return Ok(());
            }
            let later = reader.find_later_frame(cursor.at, cursor.expected);
            let Some(resumed) = self.skip_covered_damage(&reader, cursor, later) else {
                return Err(Corrupt {
                    what: format!(
                        "segment {} of epoch {} is damaged; it should contain records up to LSN {}",
                        extent.generation,
                        extent.epoch,
                        extent.end_lsn.0 - 1
                    ),
                    range: reader.to_region_offset(cursor.at)
                        ..reader.to_region_offset(u64::from(extent.end)),
                    first_lost: cursor.expected.lsn,
                    later: later.map(|(_, header)| header.first_lsn),
                }
                .into());
            };
            cursor = resumed;
        }
    }

    /// Returns a cursor at the segment's first frame. If the segment head is intact, the cursor
    /// includes the head's chain checksum.
    fn first_cursor(
        &mut self,
        reader: &mut SegmentReader<'_, S>,
        mut first: ExpectedHeader,
    ) -> Cursor {
        first.previous = reader.head().map(|head| head.sum);
        if first.previous.is_none() {
            let offset = reader.to_region_offset(0);
            self.notes.push(Note::SegmentHead { offset });
        }
        Cursor {
            at: HEAD_BYTES as u64,
            expected: first,
        }
    }

    /// Replays frames until one fails verification or `end` is reached.
    fn run(&mut self, reader: &mut SegmentReader<'_, S>, mut cursor: Cursor, end: u32) -> Cursor {
        while cursor.at < u64::from(end) {
            let Some(frame) = reader.next_frame(cursor.at, cursor.expected) else {
                break;
            };
            self.replay_frame(reader, &frame);
            self.before_seal = (frame.header.kind == Kind::Seal).then_some(cursor);
            self.is_last_unproved = frame.header.kind == Kind::Data;
            self.last_frame = frame.header.first_lsn;
            cursor = cursor.after(&frame);
        }
        cursor
    }

    fn replay_frame(&mut self, reader: &mut SegmentReader<'_, S>, frame: &VerifiedFrame) {
        if frame.repaired {
            self.notes.push(Note::FlippedBit {
                offset: reader.to_region_offset(frame.at),
            });
        }
        let header = frame.header;
        if header.kind != Kind::Data {
            return;
        }
        let mut lsn = header.first_lsn;
        let covered = self.covered;
        let cut = self
            .unknown_epoch
            .as_ref()
            .map_or(Lsn(u64::MAX), |ahead| ahead.first_lost);
        for bytes in Records::new(reader.body(frame)) {
            if lsn > covered && lsn < cut {
                self.replay.record(Entry {
                    lsn,
                    epoch: header.epoch,
                    bytes,
                });
            }
            lsn = lsn.next();
        }
    }

    /// Skips damage if the checkpoint covers the affected records.
    fn skip_covered_damage(
        &mut self,
        reader: &SegmentReader<'_, S>,
        cursor: Cursor,
        later: Option<(u64, Header)>,
    ) -> Option<Cursor> {
        let (at, header) = later?;
        let is_covered = header.first_lsn <= self.covered.next();
        if !is_covered || header.first_lsn < cursor.expected.lsn || at <= cursor.at {
            return None;
        }
        self.note_covered_damage(reader, cursor, header.first_lsn);
        let expected = ExpectedHeader {
            number: header.number,
            lsn: header.first_lsn,
            previous: None,
            ..cursor.expected
        };
        Some(Cursor { at, expected })
    }

    fn note_covered_damage(
        &mut self,
        reader: &SegmentReader<'_, S>,
        cursor: Cursor,
        resumed_at: Lsn,
    ) {
        self.notes.push(Note::CoveredDamage {
            offset: reader.to_region_offset(cursor.at),
            resumed_at,
        });
    }

    /// Replays the last epoch. Returns its extents and the generation of its final segment.
    fn replay_last_epoch(&mut self) -> Result<(Vec<Extent>, Generation), OpenError> {
        let superblock = self.superblock;
        let mut extents = Vec::new();
        let mut generation = superblock.start;
        if superblock.epoch == Epoch(0) {
            return Ok((extents, generation));
        }
        let mut first_lsn = superblock.start_lsn;
        // Each earlier epoch's data was flushed before the following epoch was claimed. The last
        // claim itself is known to be durable only if a frame follows it.
        (self.before_seal, self.is_last_unproved) = (None, true);
        loop {
            let planned = successor(superblock, &self.heads, generation);
            let reach = expected_end(self.shared, superblock, generation, planned);
            let mut reader = self.reader(generation).with_expected_end(reach);
            let first = ExpectedHeader {
                epoch: superblock.epoch,
                incarnation: superblock.incarnation,
                number: 0,
                lsn: first_lsn,
                previous: None,
            };
            self.begin_segment(first_lsn, reader.to_region_offset(0))?;
            let head = reader.head();
            let mut cursor = Cursor {
                at: HEAD_BYTES as u64,
                expected: ExpectedHeader {
                    previous: head.map(|head| head.sum),
                    ..first
                },
            };
            let end = loop {
                cursor = self.run(&mut reader, cursor, u32::MAX);
                // If the owner closed the log at exactly this position, or the next segment
                // continues from it, this segment has no more frames.
                let is_closed = cursor.is_end_of(generation, superblock.clean);
                let ends_here = is_closed
                    || planned.is_some_and(|next| cursor.is_continued_by(generation, &next));
                let later = (!ends_here)
                    .then(|| reader.find_later_frame(cursor.at, cursor.expected))
                    .flatten();
                if let Some(resumed) = self.skip_covered_damage(&reader, cursor, later) {
                    cursor = resumed;
                    continue;
                }
                // This segment's bytes are no longer needed, so lend its buffers to the next
                // reader. Only the results of reading it are used below.
                self.memory = reader.lend_buffers();
                let evidence = tail::MissingFrameEvidence {
                    later,
                    // An owner that closed the log has not started another segment.
                    next_segment: if is_closed {
                        None
                    } else {
                        self.next_segment(generation, cursor, planned, &extents)
                    },
                    is_closed,
                    durable: superblock.durable,
                    covered: self.covered,
                };
                reader.take_memory_back(std::mem::take(&mut self.memory));
                break tail::classify_segment_end(
                    self.shared,
                    &reader,
                    cursor,
                    &evidence,
                    self.notes,
                )?;
            };
            if head.is_none() && cursor.expected.number > 0 {
                let offset = reader.to_region_offset(0);
                self.notes.push(Note::SegmentHead { offset });
            }
            self.next = Some(cursor.expected.lsn);
            self.end = Some(cursor);
            // Exclude a trailing seal frame, because it might be only in the disk's cache. The next
            // superblock must refer only to durable data.
            let named = self.before_seal.take().unwrap_or(cursor);
            extents.push(Extent {
                generation,
                epoch: superblock.epoch,
                incarnation: superblock.incarnation,
                first_lsn,
                end_lsn: named.expected.lsn,
                end: to_u32(usize::try_from(named.at).expect("inside a segment")),
                sum: named.expected.previous.unwrap_or_default(),
            });
            self.memory = reader.into_buffers();
            match end {
                SegmentEnding::Here => return Ok((extents, generation)),
                SegmentEnding::Continues(_) if extents.len() == self.heads.len() => {
                    return Err(self.chain_too_long_error(generation));
                }
                SegmentEnding::Continues(next) => {
                    // If the segment still has this generation's head, no later generation has
                    // reused the segment.
                    let index = self.shared.layout.ring_index(generation);
                    let at_home = self.heads[index as usize]
                        .is_some_and(|head| head.generation == generation);
                    if at_home && cursor.is_continued_by(generation, &next) {
                        self.fully_read.push(index);
                    }
                    (generation, first_lsn) = (next.generation, next.first_lsn);
                }
            }
        }
    }

    /// Builds the error for a chain that has more segments than the ring. This would mean that
    /// segments were reused while still needed.
    fn chain_too_long_error(&self, generation: Generation) -> OpenError {
        let layout = &self.shared.layout;
        let offset = layout.segment(layout.ring_index(generation));
        let first_lost = self.next.unwrap_or(self.superblock.start_lsn);
        OpenError::Corrupt(Corrupt {
            what: "the log links more segments than its ring contains".to_owned(),
            range: offset..offset,
            first_lost,
            later: None,
        })
    }

    /// Returns the head of this segment's successor, or of any later segment of the epoch.
    ///
    /// If segment heads are missing, looks for frames in the segments that the owner may have
    /// started next. Scans all segments if there is evidence that the log continues.
    fn next_segment(
        &mut self,
        generation: Generation,
        cursor: Cursor,
        planned: Option<Head>,
        before: &[Extent],
    ) -> Option<Head> {
        if planned.is_some_and(|next| cursor.is_continued_by(generation, &next)) {
            return planned;
        }
        let (layout, superblock) = (self.shared.layout, self.superblock);
        let ring = u64::from(layout.format().segments);
        let sealed = layout.ring_set(superblock.sealed.iter().map(|it| it.generation));
        let own = before.iter().map(|extent| extent.generation);
        let in_use = sealed | layout.ring_set(own.chain([generation]));
        let next = superblock.possible_successors(&layout, generation, in_use);
        let is_later = |head: &Head| self.is_from_last_epoch(head) && head.generation > generation;
        // The superblock may show that more records were durable than have been found. They may be
        // in an unexpected segment, because a different set of segments was in use when the owner
        // chose it.
        let there_is_more =
            superblock.durable > cursor.expected.lsn || self.heads.iter().flatten().any(is_later);
        (generation.0 + 1..generation.0 + ring)
            .map(Generation)
            .filter(|other| !sealed.contains(layout.ring_index(*other)))
            .find_map(|other| {
                let should_scan = there_is_more || next.contains(&Some(other));
                self.head_if_started(other, generation, cursor, should_scan)
            })
    }

    fn is_from_last_epoch(&self, head: &Head) -> bool {
        head.epoch == self.superblock.epoch && head.incarnation == self.superblock.incarnation
    }

    /// Returns the segment head of generation `next` if this epoch started that segment. Detects a
    /// segment whose head is lost only if `should_scan` is set.
    fn head_if_started(
        &mut self,
        next: Generation,
        generation: Generation,
        cursor: Cursor,
        should_scan: bool,
    ) -> Option<Head> {
        let (epoch, incarnation) = (self.superblock.epoch, self.superblock.incarnation);
        let index = self.shared.layout.ring_index(next);
        if let Some(head) = self.heads[index as usize].filter(|head| head.generation == next) {
            return self.is_from_last_epoch(&head).then_some(head);
        }
        if !should_scan || self.fully_read.contains(&index) {
            return None;
        }
        let mut reader = self
            .reader(next)
            .with_expected_end(second_frame_bound(self.shared.layout.block()));
        let head = reader.head().filter(|head| self.is_from_last_epoch(head));
        // The head may be damaged, or its acknowledged write may have been lost. Even without the
        // head, the frames after it prove that the segment was started.
        let begun = head.or_else(|| {
            let header = reader.find_frame_of_owner(epoch, incarnation)?;
            Some(self.reconstruct_head(&header, generation, cursor))
        });
        self.memory = reader.into_buffers();
        begun
    }

    /// Reconstructs a lost segment head, assuming that the segment continues from `cursor`.
    /// Verifies the assumption against the chain checksum in the segment's first frame. On a
    /// mismatch, leaves the preceding segment unknown.
    fn reconstruct_head(&self, first: &Header, generation: Generation, cursor: Cursor) -> Head {
        let head = Head {
            previous: generation,
            previous_end: to_u32(usize::try_from(cursor.at).expect("inside a segment")),
            previous_sum: cursor.expected.previous.unwrap_or_default(),
            ..Head::from_frame(first)
        };
        let index = self.shared.layout.ring_index(first.generation);
        let seed = self
            .shared
            .seed(first.generation, self.shared.layout.segment(index));
        let sum = u32::from_le_bytes(head.emit(seed)[4..8].try_into().expect("4 bytes"));
        if first.number == 0 && sum == first.previous {
            return head;
        }
        Head {
            previous: Generation(0),
            ..head
        }
    }
}
