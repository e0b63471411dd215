//! Accounts for the ring's free space, and decides when a checkpoint is due. See `FORMAT.md`, "The
//! ring".
//!
//! ```text
//!   │ in use │ free for appends │ an epoch's first segment    │ for claims │
//!                               └ left_by_appends() - RESERVE ┴ RESERVE ───┘
//! ```
//!
//! Invariant: checkpointing all durable records always makes room for an append, no matter how
//! earlier owners left the ring.

use super::place::{RESERVED_SEGMENTS, segments_to_keep_free};
use super::{Log, State};
use crate::guards::Guard;
use crate::ids::{Generation, Lsn};
use crate::layout::RingSet;
use crate::storage::Storage;

/// Returns whether the current segment has records.
fn has_records(state: &State) -> bool {
    let last = state.extents.last();
    last.is_some_and(|last| last.generation == state.tail.generation)
}

impl<S: Storage> Log<S> {
    /// Returns the segments that hold records. Always includes the current segment, even if it is
    /// empty.
    pub(super) fn segments_in_use(&self, state: &State) -> RingSet {
        let used = state.extents.iter().map(|extent| extent.generation);
        self.layout().ring_set(used.chain([state.tail.generation]))
    }

    pub(super) fn next_segment(&self, state: &State) -> Option<Generation> {
        let taken = self.segments_in_use(state) | self.avoid;
        self.layout().next_generation(state.tail.generation, taken)
    }

    fn reserve_if_enabled(&self, segments: u32) -> u32 {
        if self.shared.guards.on(Guard::Reserve) {
            segments
        } else {
            0
        }
    }

    fn segments_to_keep_free(&self) -> u32 {
        self.reserve_if_enabled(segments_to_keep_free(self.layout().format().segments))
    }

    /// Returns the number of new segments that are still available for appends.
    pub(super) fn segments_to_spare(&self, state: &State) -> u32 {
        self.spare_segments_given(self.segments_in_use(state))
    }

    /// Returns the number of new segments that would be available for appends if the segments in
    /// `used` were occupied.
    fn spare_segments_given(&self, used: RingSet) -> u32 {
        let segments = self.layout().format().segments;
        let free = (segments - self.segments_to_keep_free()).saturating_sub(used.len());
        free.min(segments - (used | self.avoid).len())
    }

    /// Returns whether the log may roll over to another segment.
    pub(super) fn can_roll_over(&self, state: &State) -> bool {
        self.segments_to_spare(state) > 0 && has_records(state)
    }

    /// Returns whether the current segment can take records. It can if it already has records, or
    /// if using it leaves the segments reserved for the next owner free.
    pub(super) fn current_segment_accepts_data(&self, state: &State) -> bool {
        let used = self.segments_in_use(state).len();
        has_records(state)
            || used + self.reserve_if_enabled(RESERVED_SEGMENTS) <= self.layout().format().segments
    }

    /// Returns whether a segment would be free if only the records from `kept_from` on were
    /// retained.
    pub(super) fn has_room_if_kept_from(&self, kept_from: Lsn) -> bool {
        let state = self.lock();
        let kept = state
            .extents
            .iter()
            .filter(|extent| extent.end_lsn > kept_from)
            .map(|extent| extent.generation);
        let used = self.layout().ring_set(kept.chain([state.tail.generation]));
        self.spare_segments_given(used) > 0
    }

    /// Returns whether a record of this size fits in the open batch.
    pub(crate) fn has_room_for(&self, record_bytes: usize) -> bool {
        self.batch_accepts(&self.lock(), record_bytes)
    }

    /// Returns the bytes available for frames before the next checkpoint.
    pub(super) fn free_bytes(&self, state: &State) -> u64 {
        let segment = self.layout().format().segment_bytes;
        let will_roll = state.roll && self.can_roll_over(state);
        let here = if self.current_segment_accepts_data(state) && !will_roll {
            segment - state.tail.end.min(segment)
        } else {
            0
        };
        here.saturating_sub(self.layout().block())
            + u64::from(self.segments_to_spare(state)) * segment
    }

    /// Returns whether a checkpoint would free at least half a segment, or would free reserved
    /// segments. An epoch's first records can occupy reserved segments.
    pub(super) fn wants_checkpoint(&self, state: &State) -> bool {
        let format = self.layout().format();
        let is_reserve_used =
            self.segments_in_use(state).len() + self.segments_to_keep_free() > format.segments;
        is_reserve_used || self.free_bytes(state) < format.segment_bytes / 2
    }
}
