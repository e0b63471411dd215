//! A replica's most recent records, kept for lagging members, for watches, and for repairing a log
//! that lost records.
//!
//! All readers share one bounded buffer instead of having their own queues. A reader that needs an
//! evicted record gets a snapshot or starts over.

use super::record::Record;
use crate::database::Standing;
use crate::ids::Position;
use std::collections::VecDeque;

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Tail {
    /// The point in the history just before the first record.
    before: Standing,
    entries: VecDeque<Entry>,
    weight: usize,
    /// Total size of all records ever pushed, in bytes.
    bytes: u64,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Entry {
    pub(super) record: Record,
    /// The database's digest and its point in the history after this record.
    pub(super) digest: u64,
    pub(super) standing: Standing,
    /// Cumulative size up to and including this record, in bytes.
    pub(super) bytes: u64,
}

impl Tail {
    /// Memory limit, in bytes. It leaves room for at least 15 MiB of large records.
    pub(super) const MEMORY_BYTES_MAX: usize = 48 * 1024 * 1024;

    /// Maximum number of records, which limits the memory of ordinary changes to about 10 MB. It
    /// leaves room for a planning round that has an entry for every group.
    const RECORDS_MAX: usize = crate::views::GROUPS_MAX * 3 / 2;

    pub(super) fn starting_after(before: Standing) -> Self {
        Self {
            before,
            ..Self::default()
        }
    }

    pub(super) fn push(&mut self, record: Record, digest: u64, standing: Standing) {
        self.weight += record.memory_bytes();
        self.bytes += record.bytes().len() as u64;
        self.entries.push_back(Entry {
            record,
            digest,
            standing,
            bytes: self.bytes,
        });
        while (self.weight > Self::MEMORY_BYTES_MAX || self.entries.len() > Self::RECORDS_MAX)
            && let Some(oldest) = self.entries.pop_front()
        {
            self.weight -= oldest.record.memory_bytes();
            self.before = oldest.standing;
        }
    }

    /// Returns the records after `position`, oldest first, or `None` if the next record was evicted
    /// or was never in the tail.
    pub(super) fn entries_after(&self, position: Position) -> Option<impl Iterator<Item = &Entry>> {
        let at = if position == self.before.position {
            0
        } else {
            self.index(position)? + 1
        };
        Some(self.entries.range(at..))
    }

    pub(super) const fn before(&self) -> Standing {
        self.before
    }

    /// Returns the entry at exactly `position`.
    pub(super) fn at(&self, position: Position) -> Option<&Entry> {
        self.entries.get(self.index(position)?)
    }

    /// Returns all entries, oldest first.
    pub(super) fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Returns the size in bytes of the records after `from`, up to `to`. Counts from the oldest
    /// record if `from` was evicted.
    pub(super) fn bytes_between(&self, from: Position, to: Position) -> u64 {
        let upto = |position| self.at(position).map(|entry| entry.bytes);
        let oldest = self.entries.front();
        let gone = oldest.map_or(0, |entry| entry.bytes - entry.record.bytes().len() as u64);
        upto(to).unwrap_or(gone) - upto(from).unwrap_or(gone)
    }

    fn index(&self, position: Position) -> Option<usize> {
        let behind = position.place.checked_sub(self.before.position.place)?;
        let at = usize::try_from(behind).ok()?.checked_sub(1)?;
        let entry = self.entries.get(at)?;
        (entry.record.position() == position).then_some(at)
    }

    /// Prepends the records from an older tail of the same history, so that readers can resume at
    /// their positions. Matching positions are not enough, because a different history may have
    /// used the same epoch number and index.
    pub(super) fn prepend(&mut self, older: &Self) {
        let meets = older.at(self.before.position);
        let joins = older.before.position.place < self.before.position.place
            && meets.is_some_and(|entry| entry.standing == self.before);
        if !joins {
            return;
        }
        let mut joined = Self::starting_after(older.before);
        for entry in older
            .entries
            .iter()
            .take_while(|entry| entry.record.position().place <= self.before.position.place)
        {
            joined.push(entry.record.clone(), entry.digest, entry.standing);
        }
        for entry in &self.entries {
            joined.push(entry.record.clone(), entry.digest, entry.standing);
        }
        *self = joined;
    }
}
