//! Reads the segment heads, which link the segments and reveal any epoch that is newer than the
//! superblocks.

use super::LogContext;
use super::prefetch::PrefetchedRanges;
use super::reader::second_frame_bound;
use crate::buffer::Aligned;
use crate::error::Corrupt;
use crate::guards::Guard;
use crate::ids::Generation;
use crate::layout::{Layout, RingSet};
use crate::segment::{HEAD_BYTES, Head};
use crate::storage::Storage;
use crate::superblock::Superblock;
use crate::words::round_up;

/// Returns the head of the segment that follows `generation` in the last epoch.
pub(super) fn successor(
    superblock: &Superblock,
    heads: &[Option<Head>],
    generation: Generation,
) -> Option<Head> {
    let mut heads = heads.iter().copied().flatten();
    heads.find(|head| {
        head.epoch == superblock.epoch
            && head.incarnation == superblock.incarnation
            && head.previous == generation
            && head.generation > generation
    })
}

/// Returns how much of a segment recovery expects to read, if the owner closed the log in it. That
/// includes the block after the recorded end, in which a next frame could begin.
pub(super) fn closed_segment_reach(
    layout: &Layout,
    superblock: &Superblock,
    generation: Generation,
) -> Option<u64> {
    let closed = superblock.clean.filter(|it| it.generation == generation)?;
    let reach = round_up(u64::from(closed.end), layout.block()) + layout.block();
    Some(reach.min(layout.format().segment_bytes))
}

/// Reads the latest head of every segment in the ring.
pub(crate) fn read_heads<S: Storage>(storage: &S, shared: &LogContext) -> Vec<Option<Head>> {
    let indexes = 0..shared.layout.format().segments;
    indexes
        .map(|index| read_head(storage, shared, index))
        .collect()
}

/// Reads one segment's head. Returns `None` if the head is unreadable. Recovery detects the damage
/// later if it needs the head.
pub(super) fn read_head<S: Storage>(storage: &S, shared: &LogContext, index: u32) -> Option<Head> {
    let layout = &shared.layout;
    let offset = layout.segment(index);
    let mut buffer = Aligned::zeroed(usize::try_from(layout.block()).expect("at most 64 KiB"));
    storage.read_at(offset, &mut buffer).ok()?;
    let generation = Head::claimed_generation(&buffer)?;
    let head = Head::parse(&buffer, shared.seed(generation, offset), false)?;
    (layout.ring_index(generation) == index).then_some(head)
}

/// Number of segments to check beyond the current segment: the segment that the owner may have
/// started next, and that segment's successor.
const SUCCESSOR_DEPTH: usize = 2;

/// Prefetches what recovery reads of the last epoch's segments and of two levels of possible
/// successors, with adjacent parts in one command. The second level is needed because one lost
/// frame may have filled a whole segment.
pub(super) fn prefetch_last_epoch<S: Storage>(
    storage: &S,
    shared: &LogContext,
    superblock: &Superblock,
    prefetched: &mut PrefetchedRanges,
) {
    let layout = &shared.layout;
    let (len, block) = (layout.format().segment_bytes, layout.block());
    // Read a small segment completely. For a larger one read only the head, and leave the rest to
    // read-ahead.
    let most = if second_frame_bound(block) >= len {
        len
    } else {
        block
    };
    let part = |generation: Generation, bytes: u64| {
        let index = layout.ring_index(generation);
        let reach = closed_segment_reach(layout, superblock, generation).unwrap_or(len);
        layout.shadow(index, 0)..layout.segment(index) + bytes.min(reach)
    };
    let mut heads = vec![None; layout.format().segments as usize];
    let sealed = superblock.sealed.iter().map(|extent| extent.generation);
    let in_use = layout.ring_set(sealed.chain([superblock.start]));
    let mut current = (superblock.start, in_use);
    // An epoch that has stored a checkpoint is usually in its second segment.
    let mut successors = SUCCESSOR_DEPTH + 1;
    loop {
        let steps = reachable_positions(layout, superblock, current, successors);
        let parts = steps.iter().enumerate().flat_map(|(step, places)| {
            let bytes = if step < successors { most } else { block };
            places.iter().map(move |(place, _)| part(*place, bytes))
        });
        prefetched.read(storage, parts);
        let prepared = prefetched.overlay(storage);
        for (place, _) in steps.iter().flatten() {
            let index = layout.ring_index(*place);
            heads[index as usize] = read_head(&prepared, shared, index);
        }
        // The actual next segment may differ from the segment that the writer would choose now.
        // Different segments were in use when the writer made its choice.
        let Some(next) = successor(superblock, &heads, current.0) else {
            return;
        };
        let in_use = current.1 | layout.ring_set([next.generation]);
        current = (next.generation, in_use);
        successors = SUCCESSOR_DEPTH;
    }
}

/// A segment, and the set of segments in use while it is current.
type RingPosition = (Generation, RingSet);

/// Returns `current` and the positions that can follow it within `count` steps, in breadth-first
/// order. Stops at the end of a closed log.
fn reachable_positions(
    layout: &Layout,
    superblock: &Superblock,
    current: RingPosition,
    count: usize,
) -> Vec<Vec<RingPosition>> {
    let closed = superblock.clean.map(|closed| closed.generation);
    let mut steps = vec![vec![current]];
    while steps.len() <= count {
        let mut successors: Vec<RingPosition> = Vec::new();
        for (place, in_use) in steps.last().into_iter().flatten() {
            if Some(*place) == closed {
                return steps;
            }
            for next in superblock.possible_successors(layout, *place, *in_use) {
                let step = next.map(|next| (next, *in_use | layout.ring_set([next])));
                successors.extend(step.filter(|step| !successors.contains(step)));
            }
        }
        steps.push(successors);
    }
    steps
}

/// Returns an error if a segment's epoch is not recorded in any superblock.
pub(crate) fn unknown_epoch_error(
    shared: &LogContext,
    superblock: &Superblock,
    heads: &[Option<Head>],
) -> Option<Corrupt> {
    if !shared.guards.on(Guard::EpochAhead) {
        return None;
    }
    let last = (superblock.epoch, superblock.incarnation);
    let is_ahead =
        |head: &&Head| head.epoch > last.0 || (head.epoch == last.0 && head.incarnation != last.1);
    let heads = heads.iter().flatten();
    let first = heads.filter(is_ahead).min_by_key(|head| head.first_lsn)?;
    let index = shared.layout.ring_index(first.generation);
    let at = shared.layout.segment(index);
    Some(Corrupt {
        what: format!(
            "a segment belongs to epoch {}, but the newest superblock is of epoch {}: \
             superblocks were lost",
            first.epoch, last.0
        ),
        range: at..at + HEAD_BYTES as u64,
        first_lost: first.first_lsn,
        later: Some(first.first_lsn),
    })
}
