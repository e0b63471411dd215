//! Selects the superblock that is in effect.
//!
//! There are sixteen superblock locations: four slots (epoch mod 4), each with two alternating
//! banks, each with two copies (one at each end of the region). The superblock with the highest
//! epoch wins. Within an epoch, the highest sequence number wins. If two owners claimed the epoch,
//! the one that went on to write wins. If both wrote and their numbers tie, they wrote at the same
//! time, and opening the log fails rather than guessing.

use super::reader::{SegmentReader, second_frame_bound};
use super::window::WindowBuffers;
use super::{LogContext, Note};
use crate::buffer::Aligned;
use crate::error::OpenError;
use crate::guards::Guards;
use crate::ids::{Epoch, LogId};
use crate::layout::{
    BANKS_PER_SLOT, COPIES_PER_BANK, Layout, SUPERBLOCK_BYTES, SUPERBLOCK_SLOTS, superblock_offset,
};
use crate::storage::Storage;
use crate::superblock::{ParsedSuperblock, Superblock};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// One location that can hold a superblock, with its offset and contents.
pub(crate) struct SuperblockPlace {
    pub(crate) offset: u64,
    pub(crate) found: ParsedSuperblock,
}

impl SuperblockPlace {
    /// Returns the superblock here, if it is intact.
    pub(crate) fn superblock(&self) -> Option<&Superblock> {
        match &self.found {
            ParsedSuperblock::Valid(superblock) => Some(superblock),
            ParsedSuperblock::Absent
            | ParsedSuperblock::Overwritten
            | ParsedSuperblock::Damaged
            | ParsedSuperblock::Newer { .. } => None,
        }
    }
}

/// Returns the superblock that is in effect.
pub(crate) fn read_newest_superblock<S: Storage>(
    storage: &S,
    guards: Guards,
    notes: &mut Vec<Note>,
) -> Result<Superblock, OpenError> {
    let mut remains = 0;
    let mut place = 4096_u64.max(u64::from(storage.block_bytes()));
    while place <= 1 << 16 {
        let places = read_places(storage, place, guards);
        if let Some(newest) = choose_newest_superblock(&places)?
            && newest.superblock.format.superblock_spacing() == place
        {
            return check_region(storage, newest, places, guards, notes);
        }
        remains = remains.max(
            places
                .iter()
                .filter(|place| place.found == ParsedSuperblock::Damaged)
                .count(),
        );
        place *= 2;
    }
    if remains == 0 {
        return Err(OpenError::NotALog);
    }
    Err(OpenError::NoSuperblock { remains })
}

/// Like [`read_newest_superblock`], for a reader that may claim the log. If both copies of a bank
/// in the next epoch's slot are damaged, they may have been a claim, whose epoch is then skipped.
pub(crate) fn read_superblock_to_follow<S: Storage>(
    storage: &S,
    guards: Guards,
    notes: &mut Vec<Note>,
) -> Result<Superblock, OpenError> {
    let mut superblock = read_newest_superblock(storage, guards, notes)?;
    let (layout, next) = (
        LogContext::of(&superblock, guards).layout,
        superblock.next_epoch(),
    );
    let is_lost = |bank| {
        let offset_of = |copy| layout.superblock(Layout::slot_of(next), bank, copy);
        let mut offsets = (0..COPIES_PER_BANK).map(offset_of);
        offsets.all(|offset| notes.contains(&Note::SuperblockCopy { offset }))
    };
    if (0..BANKS_PER_SLOT).any(is_lost) {
        superblock.epoch_floor = next;
    }
    Ok(superblock)
}

/// Checks that the region has not shrunk. If it has grown, rereads the second copy of each
/// superblock from its real offset.
fn check_region<S: Storage>(
    storage: &S,
    newest: NewestSuperblock,
    mut places: Vec<SuperblockPlace>,
    guards: Guards,
    notes: &mut Vec<Note>,
) -> Result<Superblock, OpenError> {
    let format = newest.superblock.format;
    if storage.region_bytes() < format.region_bytes {
        return Err(OpenError::Region(format!(
            "the region was truncated to {} bytes, but the log needs {}; restore its size first",
            storage.region_bytes(),
            format.region_bytes
        )));
    }
    if storage.block_bytes() > format.block_bytes {
        return Err(OpenError::Region(format!(
            "the device now writes blocks of {} bytes, but the log was created for {}; copy it to a \
             new log (`qctl log salvage`)",
            storage.block_bytes(),
            format.block_bytes
        )));
    }
    let mut chosen = newest;
    let place = format.superblock_spacing();
    if storage.region_bytes() / place * place != format.region_bytes {
        places = read_places_for_length(storage, place, format.region_bytes, guards);
        chosen = choose_newest_superblock(&places)?.unwrap_or(chosen);
    }
    // Report each superblock copy that is damaged or belongs to another log.
    for place in &places {
        let is_damaged = match &place.found {
            ParsedSuperblock::Valid(it) => it.id != chosen.superblock.id,
            ParsedSuperblock::Damaged | ParsedSuperblock::Overwritten => true,
            ParsedSuperblock::Absent | ParsedSuperblock::Newer { .. } => false,
        };
        if is_damaged {
            notes.push(Note::SuperblockCopy {
                offset: place.offset,
            });
        }
    }
    chosen.break_tie(storage, guards)
}

/// Reads all superblock locations, computing their offsets from the storage's length.
pub(crate) fn read_places<S: Storage>(
    storage: &S,
    place: u64,
    guards: Guards,
) -> Vec<SuperblockPlace> {
    read_places_for_length(
        storage,
        place,
        storage.region_bytes() / place * place,
        guards,
    )
}

/// Reads all superblock locations of a region that is `region` bytes long.
pub(crate) fn read_places_for_length<S: Storage>(
    storage: &S,
    place: u64,
    region: u64,
    guards: Guards,
) -> Vec<SuperblockPlace> {
    let mut places = Vec::new();
    if region < place * SUPERBLOCK_SLOTS * BANKS_PER_SLOT * COPIES_PER_BANK {
        return places;
    }
    let mut buffer = Aligned::default();
    for copy in 0..COPIES_PER_BANK {
        let first = superblock_offset(place, region, 0, copy);
        buffer.resize(
            usize::try_from(place * SUPERBLOCK_SLOTS * BANKS_PER_SLOT).expect("at most 512 KiB"),
        );
        let whole = storage.read_at(first, &mut buffer).is_ok();
        for index in 0..SUPERBLOCK_SLOTS * BANKS_PER_SLOT {
            let offset = superblock_offset(place, region, index, copy);
            let at = usize::try_from(index * place).expect("at most 512 KiB");
            let bytes = &mut buffer[at..][..usize::try_from(place).expect("at most 64 KiB")];
            let readable = whole || storage.read_at(offset, bytes).is_ok();
            let found = if readable {
                Superblock::parse(&bytes[..SUPERBLOCK_BYTES], offset, guards)
            } else {
                ParsedSuperblock::Damaged
            };
            places.push(SuperblockPlace { offset, found });
        }
    }
    places
}

/// Returns `newest` and the earlier superblocks of its log that still exist, newest first.
pub(crate) fn read_lineage<S: Storage>(storage: &S, newest: &Superblock) -> Vec<Superblock> {
    let (place, region) = (
        newest.format.superblock_spacing(),
        newest.format.region_bytes,
    );
    let age = |it: &Superblock| Reverse((it.epoch, it.number));
    let mut lineage = vec![newest.clone()];
    for place in read_places_for_length(storage, place, region, Guards::ALL_ON) {
        if let ParsedSuperblock::Valid(found) = place.found
            && found.id == newest.id
            && age(&found) > age(newest)
        {
            lineage.push(*found);
        }
    }
    lineage.sort_by_key(age);
    lineage.dedup();
    lineage
}

/// Reads the superblock locations of every possible block size.
fn read_places_of_any_log<S: Storage>(storage: &S) -> impl Iterator<Item = SuperblockPlace> {
    let smallest = (SUPERBLOCK_BYTES as u64).max(u64::from(storage.block_bytes()));
    std::iter::successors(Some(smallest), |place| Some(place * 2))
        .take_while(|place| *place <= 1 << 16)
        .flat_map(|place| read_places(storage, place, Guards::ALL_ON))
}

/// Returns the offsets of all superblocks, even damaged ones, for any block size. The newest comes
/// last.
pub(crate) fn occupied_offsets<S: Storage>(storage: &S) -> Vec<u64> {
    let mut found = BTreeSet::new();
    for place in read_places_of_any_log(storage) {
        let age = match &place.found {
            ParsedSuperblock::Absent | ParsedSuperblock::Overwritten => continue,
            ParsedSuperblock::Damaged | ParsedSuperblock::Newer { .. } => None,
            ParsedSuperblock::Valid(superblock) => Some((superblock.epoch, superblock.number)),
        };
        found.insert((age, place.offset));
    }
    found.into_iter().map(|(_, offset)| offset).collect()
}

/// Returns the highest epoch that any intact superblock in the region knows of, or 0.
pub(crate) fn highest_epoch<S: Storage>(storage: &S) -> Epoch {
    let epochs = read_places_of_any_log(storage).filter_map(|place| {
        let superblock = place.superblock()?;
        Some(superblock.epoch.max(superblock.epoch_floor))
    });
    epochs.max().unwrap_or_default()
}

/// The superblock with the highest epoch and sequence number, and a rival claim of that epoch.
pub(crate) struct NewestSuperblock {
    pub(crate) superblock: Superblock,
    pub(crate) other: Option<Superblock>,
}

impl NewestSuperblock {
    /// Returns whether the rival has the same sequence number.
    pub(crate) fn is_tied(&self) -> bool {
        (self.other.as_ref()).is_some_and(|other| other.number == self.superblock.number)
    }

    /// Decides between two claims of one epoch. Either the first claim was interrupted and the
    /// second did not see it, or a claim reached the disk after its owner was deposed. At most one
    /// of the two owners went on to start a segment, and its claim wins.
    pub(crate) fn break_tie<S: Storage>(
        self,
        storage: &S,
        guards: Guards,
    ) -> Result<Superblock, OpenError> {
        let is_tied = self.is_tied();
        let Some(other) = self.other else {
            return Ok(self.superblock);
        };
        let one = self.superblock;
        let epoch = one.epoch;
        if one.format != other.format {
            return Err(OpenError::TwoOwners { epoch });
        }
        match (
            has_started_first_segment(storage, &one, guards),
            has_started_first_segment(storage, &other, guards),
        ) {
            (true, true) if is_tied => Err(OpenError::TwoOwners { epoch }),
            (false, true) => Ok(other),
            // Neither owner wrote anything after claiming the epoch, so any deterministic choice
            // will do.
            (false, false) if is_tied && one.incarnation < other.incarnation => Ok(other),
            (true, _) | (false, false) => Ok(one),
        }
    }
}

/// Returns whether the owner that wrote this superblock has started its first segment.
fn has_started_first_segment<S: Storage>(
    storage: &S,
    superblock: &Superblock,
    guards: Guards,
) -> bool {
    let shared = LogContext::of(superblock, guards);
    let (epoch, incarnation) = (superblock.epoch, superblock.incarnation);
    let mut reader =
        SegmentReader::new(storage, shared, superblock.start, WindowBuffers::default())
            .with_expected_end(second_frame_bound(shared.layout.block()));
    let head = reader.head();
    head.is_some_and(|head| head.epoch == epoch && head.incarnation == incarnation)
        || reader.find_frame_of_owner(epoch, incarnation).is_some()
}

/// Returns the id of the log with the most superblock copies. Ignores one or two copies from
/// another log, even if their epoch is higher. Those copies can come only from a write to the wrong
/// disk, or from a late write by an owner of the region's previous log.
pub(crate) fn majority_log_id(places: &[SuperblockPlace]) -> Result<Option<LogId>, OpenError> {
    let mut copies = BTreeMap::<LogId, usize>::new();
    for place in places {
        if let ParsedSuperblock::Valid(superblock) = &place.found {
            *copies.entry(superblock.id).or_default() += 1;
        }
    }
    let most = copies.values().max().copied();
    let mut with_most = copies.iter().filter(|(_, count)| Some(**count) == most);
    match (with_most.next(), with_most.next()) {
        (Some((one, _)), Some((other, _))) => Err(OpenError::Region(format!(
            "found the same number of superblocks for two different logs, {one} and {other}: one of them was written to this disk after the disk had been reassigned; recreate the log, or overwrite the wrong log's superblocks"
        ))),
        (one, _) => Ok(one.map(|(id, _)| *id)),
    }
}

/// Returns the newest superblock among `places`, if there is one.
pub(crate) fn choose_newest_superblock(
    places: &[SuperblockPlace],
) -> Result<Option<NewestSuperblock>, OpenError> {
    let id = majority_log_id(places)?;
    let mut valid = Vec::new();
    for place in places {
        match &place.found {
            ParsedSuperblock::Newer { major, features } => {
                return Err(OpenError::NewerFormat {
                    major: *major,
                    features: *features,
                });
            }
            ParsedSuperblock::Valid(it) if Some(it.id) == id => valid.push(&**it),
            ParsedSuperblock::Absent
            | ParsedSuperblock::Overwritten
            | ParsedSuperblock::Damaged
            | ParsedSuperblock::Valid(_) => {}
        }
    }
    valid.sort_by_key(|superblock| Reverse((superblock.epoch, superblock.number)));
    Ok(valid.split_first().map(|(newest, older)| NewestSuperblock {
        superblock: (*newest).clone(),
        other: (older.iter().copied())
            .find(|other| is_rival(other, newest))
            .cloned(),
    }))
}

/// Returns whether `other` may be the claim that took effect instead of `newest`.
///
/// An interrupted claim is one number ahead of the next claim if it followed a superblock that was
/// only in the disk's cache. It stays in the other bank, where a torn write can complete it.
fn is_rival(other: &Superblock, newest: &Superblock) -> bool {
    other.epoch == newest.epoch
        && match newest.number - other.number {
            0 => other != newest,
            1 => other.incarnation != newest.incarnation && other.format == newest.format,
            _ => false,
        }
}
