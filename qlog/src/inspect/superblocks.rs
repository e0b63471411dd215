//! Inspects every superblock copy.

use super::{Health, Part};
use crate::claim::Owner;
use crate::error::OpenError;
use crate::guards::Guards;
use crate::ids::{Epoch, LogId};
use crate::layout::{BANKS_PER_SLOT, COPIES_PER_BANK, SUPERBLOCK_BYTES, SUPERBLOCK_SLOTS};
use crate::recover::roots::{self, NewestSuperblock, SuperblockPlace};
use crate::storage::Storage;
use crate::superblock::{ParsedSuperblock, Superblock};

/// The state of one superblock copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CopyState {
    /// Never written.
    Absent,
    /// The copy is unreadable, or holds neither zeros nor an intact superblock.
    Damaged,
    /// An intact superblock in a newer format.
    Newer {
        /// The format version.
        major: u32,
        /// The feature bits that this program does not know.
        features: u64,
    },
    /// An intact superblock.
    Whole {
        /// The superblock's sequence number within the log.
        number: u64,
        /// The epoch in which it was written.
        epoch: Epoch,
        /// The owner that wrote it.
        owner: Owner,
        /// Whether this is the superblock in effect.
        counts: bool,
    },
}

/// The location and state of one superblock copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SuperblockCopy {
    /// The slot: epoch mod 4.
    pub slot: u64,
    /// The superblock's bank. Superblock writes alternate between two banks.
    pub bank: u64,
    /// The copy: 0 at the start of the region, 1 at its end.
    pub copy: u64,
    /// The byte offset in the region.
    pub offset: u64,
    /// The contents found at this location.
    pub state: CopyState,
    /// The copy's health.
    pub health: Health,
}

impl SuperblockCopy {
    pub(super) fn part(&self) -> Part {
        Part {
            name: format!(
                "superblock slot {} bank {} copy {}",
                self.slot, self.bank, self.copy
            ),
            range: self.offset..self.offset + SUPERBLOCK_BYTES as u64,
            health: self.health.clone(),
        }
    }
}

pub(super) struct Superblocks {
    pub(super) copies: Vec<SuperblockCopy>,
    /// The superblock in effect. If two owners wrote conflicting superblocks, this is one of the
    /// two.
    pub(super) newest: Option<Superblock>,
}

pub(super) fn inspect_superblocks<S: Storage>(storage: &S) -> Superblocks {
    let (places, newest, is_disputed) = locate_superblocks(storage);
    let mut copies: Vec<SuperblockCopy> = places
        .iter()
        .zip(slot_bank_copy_indices())
        .map(|(place, (slot, bank, copy))| SuperblockCopy {
            slot,
            bank,
            copy,
            offset: place.offset,
            state: classify_copy(&place.found, newest.as_ref()),
            health: Health::Good,
        })
        .collect();
    let copies_in_effect = copies.iter().filter(|copy| is_in_effect(copy)).count();
    for (copy, place) in copies.iter_mut().zip(&places) {
        if copy.state == CopyState::Damaged {
            copy.health
                .degrade("this copy is damaged; another copy is used".to_owned());
        } else if newest
            .as_ref()
            .is_some_and(|it| is_of_another_log(place, it.id))
        {
            copy.health.degrade(
                "this copy is ignored because it belongs to another log (written late or to the wrong disk)"
                    .to_owned(),
            );
        } else if is_in_effect(copy) && copies_in_effect == 1 {
            copy.health.degrade(
                "the other copy differs because of damage or a crash between the two writes; the next \
                 superblock write restores both copies"
                    .to_owned(),
            );
        }
    }
    if newest.is_none() {
        for copy in &mut copies {
            if copy.state == CopyState::Damaged {
                let end = copy.offset + SUPERBLOCK_BYTES as u64;
                copy.health = Health::Corrupt {
                    why: "this copy is damaged, and no other copy is usable".to_owned(),
                    range: copy.offset..end,
                    advice: super::health::RESTORE_ADVICE,
                };
            }
        }
    }
    flag_concurrent_claims(&mut copies, &places, newest.as_ref(), is_disputed);
    Superblocks { copies, newest }
}

fn is_of_another_log(place: &SuperblockPlace, id: LogId) -> bool {
    matches!(&place.found, ParsedSuperblock::Valid(superblock) if superblock.id != id)
}

/// Flags superblocks that have the same epoch and number but different contents. They result from
/// two owners claiming the log concurrently. One of the superblocks is valid, unless both owners
/// went on to write.
fn flag_concurrent_claims(
    copies: &mut [SuperblockCopy],
    places: &[SuperblockPlace],
    newest: Option<&Superblock>,
    is_disputed: bool,
) {
    let Some(newest) = newest else { return };
    if !places
        .iter()
        .filter_map(|place| tied_with_newest(newest, place))
        .any(|one| one != newest)
    {
        return;
    }
    for (copy, place) in copies.iter_mut().zip(places) {
        match tied_with_newest(newest, place) {
            Some(_) if is_disputed => {
                copy.health = Health::Corrupt {
                    why:
                        "another superblock has the same epoch and number but different contents: two owners wrote concurrently"
                            .to_owned(),
                    range: copy.offset..copy.offset + SUPERBLOCK_BYTES as u64,
                    advice: "find out which of the two owners held the disk, and why the other owner was not fenced",
                };
            }
            Some(one) if one != newest => copy.health.degrade(
                "left by a failed attempt to claim this epoch; another claim succeeded".to_owned(),
            ),
            Some(_) | None => {}
        }
    }
}

/// Returns the superblock at `place` if it has the same log, epoch and number as `newest`.
fn tied_with_newest<'a>(newest: &Superblock, place: &'a SuperblockPlace) -> Option<&'a Superblock> {
    (place.superblock())
        .filter(|one| one.id == newest.id && recency_key(one) == recency_key(newest))
}

fn recency_key(superblock: &Superblock) -> (Epoch, u64) {
    (superblock.epoch, superblock.number)
}

const fn is_in_effect(copy: &SuperblockCopy) -> bool {
    matches!(copy.state, CopyState::Whole { counts: true, .. })
}

fn classify_copy(found: &ParsedSuperblock, newest: Option<&Superblock>) -> CopyState {
    match found {
        ParsedSuperblock::Absent => CopyState::Absent,
        ParsedSuperblock::Overwritten if newest.is_none() => CopyState::Absent,
        ParsedSuperblock::Overwritten | ParsedSuperblock::Damaged => CopyState::Damaged,
        ParsedSuperblock::Newer { major, features } => CopyState::Newer {
            major: *major,
            features: *features,
        },
        ParsedSuperblock::Valid(superblock) => CopyState::Whole {
            number: superblock.number,
            epoch: superblock.epoch,
            owner: superblock.owner,
            counts: newest == Some(&**superblock),
        },
    }
}

/// Yields slot, bank and copy in the order in which `roots` reads them.
fn slot_bank_copy_indices() -> impl Iterator<Item = (u64, u64, u64)> {
    (0..COPIES_PER_BANK).flat_map(|copy| {
        (0..SUPERBLOCK_SLOTS)
            .flat_map(move |slot| (0..BANKS_PER_SLOT).map(move |bank| (slot, bank, copy)))
    })
}

/// Tries each superblock spacing until it finds log data. Returns the superblock locations, the
/// newest superblock, and whether two owners wrote conflicting versions of it.
fn locate_superblocks<S: Storage>(storage: &S) -> (Vec<SuperblockPlace>, Option<Superblock>, bool) {
    let mut remains = Vec::new();
    for shift in 12..=16 {
        let place = 1_u64 << shift;
        let places = roots::read_places(storage, place, Guards::ALL_ON);
        let Some((newest, is_disputed)) = newest_of(storage, &places) else {
            let any = places
                .iter()
                .any(|place| classify_copy(&place.found, None) != CopyState::Absent);
            if any && remains.is_empty() {
                remains = places;
            }
            continue;
        };
        let format = newest.format;
        if format.superblock_spacing() != place {
            continue;
        }
        // If the region was truncated or extended, its current length gives the wrong offsets for
        // the second superblock copies.
        let places =
            roots::read_places_for_length(storage, place, format.region_bytes, Guards::ALL_ON);
        let (newest, is_disputed) = newest_of(storage, &places).unwrap_or((newest, is_disputed));
        return (places, Some(newest), is_disputed);
    }
    if remains.is_empty() {
        remains = roots::read_places(storage, 4096, Guards::ALL_ON);
    }
    (remains, None, false)
}

/// Returns the superblock that opening the log would use, and whether two owners wrote conflicting
/// versions of it. If the log would fail to open, returns the newest readable superblock instead.
/// Ignores superblocks of other logs if it can identify this region's log.
fn newest_of<S: Storage>(storage: &S, places: &[SuperblockPlace]) -> Option<(Superblock, bool)> {
    // The contents of a truncated region cannot break a tie between superblocks.
    let decided = |newest: NewestSuperblock| {
        if storage.region_bytes() < newest.superblock.format.region_bytes {
            return Ok(newest.superblock);
        }
        newest.break_tie(storage, Guards::ALL_ON)
    };
    let chosen =
        roots::choose_newest_superblock(places).and_then(|newest| newest.map(decided).transpose());
    let is_disputed = match chosen {
        Ok(newest) => return newest.map(|it| (it, false)),
        Err(error) => matches!(error, OpenError::TwoOwners { .. }),
    };
    let here = roots::majority_log_id(places).ok().flatten();
    let whole = places.iter().filter_map(SuperblockPlace::superblock);
    let here = whole.filter(|superblock| here.is_none_or(|id| superblock.id == id));
    let newest = here.max_by_key(|superblock| recency_key(superblock))?;
    Some((newest.clone(), is_disputed))
}
