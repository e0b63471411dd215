//! Watches for the hand-over mark with one command for each look.
//!
//! A *read* fetches the second copies of all superblocks. They are written last, so a successor does
//! not preempt an owner between the two copies of its mark. A *poll* fetches only the place of the
//! owner's next superblock, and becomes a read if that has changed.
//!
//! Invariant: a mark is reported only from a read that would also have shown a later epoch. If that
//! read finds anything irregular, both copies decide, as in [`crate::peek`].

use super::roots::{self, SuperblockPlace};
use crate::buffer::Aligned;
use crate::guards::Guards;
use crate::layout::{
    BANKS_PER_SLOT, Layout, SUPERBLOCK_BYTES, SUPERBLOCK_SLOTS, superblock_offset,
};
use crate::storage::{CheckedReads, Storage};
use crate::superblock::{Parked, ParsedSuperblock, Superblock};
use std::ops::Range;

/// Maximum number of polls between two reads. A poll cannot see a new epoch.
const POLLS_MAX: u32 = 9;

/// What a waiting node knows about a log's superblocks.
#[derive(Default, Debug)]
pub struct MarkWatch {
    newest: Option<Superblock>,
    polls: u32,
    has_changed: bool,
}

impl MarkWatch {
    /// Returns the mark in the newest superblock. An unreadable log has none.
    pub fn read(&mut self, storage: &dyn Storage) -> Option<Parked> {
        let known = self.newest.take();
        let quick = known
            .as_ref()
            .and_then(|known| newest_second_copy(storage, known));
        self.newest = quick.or_else(|| {
            CheckedReads::run_checked_pass(storage, |storage| {
                roots::read_newest_superblock(storage, Guards::ALL_ON, &mut Vec::new())
            })
            .ok()
        });
        self.polls = 0;
        self.has_changed |= self.newest != known;
        self.newest.as_ref()?.parked()
    }

    /// Like [`Self::read`], but cheaper. It may find the mark of a new epoch a few calls late.
    pub fn poll(&mut self, storage: &dyn Storage) -> Option<Parked> {
        let is_current = |known: &Superblock| !known.parked && is_last_of_epoch(storage, known);
        if self.polls < POLLS_MAX && self.newest.as_ref().is_some_and(is_current) {
            self.polls += 1;
            return None;
        }
        self.read(storage)
    }

    /// Returns the node that the newest superblock's mark is meant for, if it names one.
    #[must_use]
    pub fn successor(&self) -> Option<u8> {
        Some(self.newest.as_ref()?.successor?.get())
    }

    /// Returns the watermark of the newest superblock, which for a mark is the end of the log.
    #[must_use]
    pub fn watermark(&self) -> Option<crate::Lsn> {
        Some(self.newest.as_ref()?.durable)
    }

    /// Returns whether the newest superblock has changed since the last call.
    pub fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }
}

fn age(superblock: &Superblock) -> (u64, u64) {
    (superblock.epoch.0, superblock.number)
}

fn is_last_of_epoch(storage: &dyn Storage, known: &Superblock) -> bool {
    let bank = known.number.wrapping_add(1) % BANKS_PER_SLOT;
    let index = Layout::slot_of(known.epoch) * BANKS_PER_SLOT + bank;
    let is_newer = |place: &SuperblockPlace| matches!(&place.found, ParsedSuperblock::Valid(it) if age(it) > age(known));
    second_copies(storage, known, index..index + 1).is_some_and(|found| !found.iter().any(is_newer))
}

fn newest_second_copy(storage: &dyn Storage, known: &Superblock) -> Option<Superblock> {
    let places = second_copies(storage, known, 0..SUPERBLOCK_SLOTS * BANKS_PER_SLOT)?;
    let newest = roots::choose_newest_superblock(&places).ok()??;
    (newest.other.is_none() && age(&newest.superblock) >= age(known)).then_some(newest.superblock)
}

/// Reads adjacent places. Returns `None` unless each is blank or an intact part of the known log.
fn second_copies(
    storage: &dyn Storage,
    known: &Superblock,
    indexes: Range<u64>,
) -> Option<Vec<SuperblockPlace>> {
    let spacing = known.format.superblock_spacing();
    let offset_of = |index| superblock_offset(spacing, known.format.region_bytes, index, 1);
    let step = usize::try_from(spacing).ok()?;
    let mut buffer = Aligned::zeroed(step * indexes.clone().count());
    storage
        .read_at(offset_of(indexes.start), &mut buffer)
        .ok()?;
    let parse = |(offset, bytes): (u64, &[u8])| {
        let found = Superblock::parse(&bytes[..SUPERBLOCK_BYTES], offset, Guards::ALL_ON);
        let is_regular = match &found {
            ParsedSuperblock::Absent => true,
            ParsedSuperblock::Valid(it) => it.id == known.id && it.format == known.format,
            ParsedSuperblock::Overwritten
            | ParsedSuperblock::Damaged
            | ParsedSuperblock::Newer { .. } => false,
        };
        is_regular.then_some(SuperblockPlace { offset, found })
    };
    indexes
        .map(offset_of)
        .zip(buffer.chunks(step))
        .map(parse)
        .collect()
}
