//! Overwrites what a log no longer needs, because a checkpoint only frees it. See `FORMAT.md`,
//! "Erasing".

use super::Log;
use crate::buffer::Aligned;
use crate::error::WriteError;
use crate::ids::{Generation, Lsn};
use crate::segment::ShadowHead;
use crate::storage::Storage;
use crate::words::round_up;
use std::collections::BTreeMap;
use std::ops::Range;

/// The most bytes that one step reads and overwrites.
const STEP_BYTES: u64 = 256 << 10;

/// A place that may hold data which the log has freed.
struct Place {
    range: Range<u64>,
    /// For a shadow slot of a segment in use, the generation whose image must stay.
    keeps: Option<Generation>,
}

/// Makes the next records begin a segment if one is free, so that a checkpoint can free all records
/// before them.
pub fn begin_segment<S: Storage>(log: &Log<S>) {
    log.lock().roll = true;
}

/// Returns whether a segment in use has a record up to `lsn`.
pub fn retains_records_upto<S: Storage>(log: &Log<S>, lsn: Lsn) -> bool {
    let state = log.lock();
    state.extents.iter().any(|extent| extent.first_lsn <= lsn)
}

/// Zeroes the next free blocks at or after the offset `from`, unless they are zeros. Returns the
/// offset for the next step, or `None` at the end. Nothing else may be written during a step.
///
/// # Errors
/// See [`WriteError`].
pub fn erase_step<S: Storage>(log: &Log<S>, from: u64) -> Result<Option<u64>, WriteError> {
    let mut places = log.free_places().into_iter();
    let Some(Place { range, keeps }) = places.find(|place| place.range.end > from) else {
        return Ok(None);
    };
    let start = range.start.max(from);
    let end = range.end.min(start + STEP_BYTES);
    let mut blocks = Aligned::zeroed(usize::try_from(end - start).expect("one step"));
    let is_read = log.storage.read_at(start, &mut blocks).is_ok();
    let is_left = match keeps {
        Some(generation) => !is_read || ShadowHead::claimed_generation(&blocks) == Some(generation),
        None => is_read && blocks.iter().all(|byte| *byte == 0),
    };
    if !is_left {
        let _roots = log.begin_change()?;
        blocks.fill(0);
        log.write_blocks(start, &blocks, "free blocks")?;
        log.flush("free blocks")?;
    }
    Ok(Some(end))
}

impl<S: Storage> Log<S> {
    /// Lists the free places of the ring and among the chunks, in the order of their offsets.
    fn free_places(&self) -> Vec<Place> {
        let layout = self.layout();
        let (format, block) = (layout.format(), layout.block());
        let chunk_bytes = u64::from(format.chunk_bytes);
        let filled =
            BTreeMap::from_iter(self.lock_roots().catalogue.chunk_fills(format.chunk_bytes));
        let state = self.lock();
        let mut places = Vec::new();
        let mut add = |range: Range<u64>, keeps| {
            places.extend((!range.is_empty()).then_some(Place { range, keeps }));
        };
        for index in 0..format.segments {
            let extents = state.extents.iter().rev();
            let mut used = std::iter::once((state.tail.generation, state.tail.end))
                .chain(extents.map(|extent| (extent.generation, extent.end.into())));
            let used = used.find(|(generation, _)| layout.ring_index(*generation) == index);
            for slot in [0, 1].map(|slot| layout.shadow(index, slot)) {
                add(slot..slot + block, used.map(|(generation, _)| generation));
            }
            let segment = layout.segment(index);
            let end = used.map_or(0, |(_, end)| round_up(end, block));
            add(segment + end..segment + format.segment_bytes, None);
        }
        for index in 0..format.chunks {
            let used = filled
                .get(&index)
                .map_or(0, |bytes| round_up((*bytes).into(), block));
            let range = layout.chunk(index) + used..layout.chunk(index) + chunk_bytes;
            match places.last_mut() {
                Some(last) if last.range.end == range.start => last.range.end = range.end,
                Some(_) | None if range.is_empty() => {}
                Some(_) | None => places.push(Place { range, keeps: None }),
            }
        }
        places
    }
}
