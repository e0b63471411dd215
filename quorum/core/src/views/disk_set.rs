//! The quorum disks of a cluster. Decisions require a majority of the disks.
//!
//! Each list of disks is one database key, with three strings per disk: its WWID, its name on a
//! node, and the byte range of its log (`FROM-END`, or `all`).

use super::read::{Broken, Reader};
use super::{DiskPlace, Edit, key};
use crate::database::{Effect, Transaction, Value};

/// The quorum disks.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct DiskSet {
    /// The current voting disks.
    pub present: Vec<DiskPlace>,
    /// The new set during a reconfiguration. These disks vote too.
    pub next: Vec<DiskPlace>,
    /// The requested set. The owner prepares these disks and then moves them to `next`.
    pub wanted: Vec<DiskPlace>,
    /// Disks without a vote, which the owner keeps current.
    pub spares: Vec<DiskPlace>,
    /// The WWIDs of the disks to which the owner cannot write.
    pub silent: Vec<String>,
}

impl DiskSet {
    /// Earlier versions read the quorum disk's name from a single key, and this placeholder is
    /// stored there. It matches no disk, so a node that runs such a version never becomes the
    /// owner.
    pub const NO_SINGLE_DISK: &str = "several quorum disks";
    /// The requester name that is logged when the owner changes the set of quorum disks
    /// automatically.
    pub const ORDERED_BY: &str = "quorum disks";
    /// The allowed sizes of a set. A set of even size would tolerate no more disk failures than a
    /// set with one disk fewer.
    pub const SIZES: [usize; 3] = [1, 3, 5];
    /// Maximum number of spares.
    pub(crate) const SPARES_MAX: usize = 4;

    pub(crate) const KEYS: [&str; 5] = [
        "disks",
        "next_disks",
        "wanted_disks",
        "spare_disks",
        "silent_disks",
    ];

    /// Creates a set with the given voting disks.
    #[must_use]
    pub fn of(present: Vec<DiskPlace>) -> Self {
        Self {
            present,
            ..Self::default()
        }
    }

    pub(super) fn read(read: &Reader<'_>) -> Result<Option<Self>, Broken> {
        let list = |name: &str| {
            let why = "is not a list of disks";
            parse_disks(&read.list(name)?).ok_or_else(|| read.field_error(name, why))
        };
        let [present, next, wanted, spares, silent] = Self::KEYS;
        let set = Self {
            present: list(present)?,
            next: list(next)?,
            wanted: list(wanted)?,
            spares: list(spares)?,
            silent: read.list(silent)?,
        };
        Ok((!set.present.is_empty()).then_some(set))
    }

    pub(crate) fn write(&self, edit: &mut Edit<'_>) {
        let lists = [&self.present, &self.next, &self.wanted, &self.spares];
        let lists = lists.into_iter().map(|disks| encode_disks(disks));
        for (name, list) in Self::KEYS
            .into_iter()
            .zip(lists.chain([self.silent.clone()]))
        {
            if list.is_empty() {
                edit.delete(key(&["cluster", name]));
            } else {
                edit.set(key(&["cluster", name]), list);
            }
        }
    }

    /// Applies a transaction's changes to the lists of voting disks.
    pub(crate) fn apply_transaction(&mut self, transaction: &Transaction) {
        let [present, next, ..] = Self::KEYS;
        for effect in transaction.effects() {
            let (key, value) = match effect {
                Effect::Set(key, value) => (key, Some(value)),
                Effect::Delete(key) => (key, None),
            };
            let list = match key.below("cluster") {
                Some(name) if name == present => &mut self.present,
                Some(name) if name == next => &mut self.next,
                Some(_) | None => continue,
            };
            let disks = value.and_then(Value::list).and_then(parse_disks);
            *list = disks.unwrap_or_default();
        }
    }

    /// Returns the size of a majority of the current set.
    #[must_use]
    pub const fn needed(&self) -> usize {
        majority(self.present.len())
    }

    /// Returns whether the disks whose WWIDs satisfy `has` form a quorum. A reconfiguration
    /// requires a majority of both sets.
    pub fn forms_quorum(&self, has: impl Fn(&str) -> bool) -> bool {
        self.highest_on_majority(|wwid| has(wwid).then_some(()))
            .is_some()
    }

    /// Returns the highest value that a majority of the disks has reached, such as a proof of
    /// ownership or a log position. During a reconfiguration, both the old and the new set need a
    /// majority.
    pub(crate) fn highest_on_majority<T: Ord + Copy>(
        &self,
        of: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let reached = |disks: &[DiskPlace]| {
            let mut values: Vec<T> = disks.iter().filter_map(|disk| of(&disk.wwid)).collect();
            values.sort_unstable_by(|one, other| other.cmp(one));
            values.get(majority(disks.len()) - 1).copied()
        };
        let present = reached(&self.present)?;
        if self.next.is_empty() {
            return Some(present);
        }
        Some(present.min(reached(&self.next)?))
    }

    /// Returns the voting disks. During a reconfiguration, a disk in both sets appears twice.
    pub fn voters(&self) -> impl Iterator<Item = &DiskPlace> + Clone {
        self.present.iter().chain(&self.next)
    }

    /// Returns whether the disk has a vote.
    #[must_use]
    pub fn is_voter(&self, wwid: &str) -> bool {
        self.voters().any(|disk| disk.wwid == wwid)
    }

    /// Returns all listed disks, without duplicates.
    #[must_use]
    pub fn all(&self) -> Vec<&DiskPlace> {
        let mut all: Vec<&DiskPlace> = Vec::new();
        for disk in self.voters().chain(&self.wanted).chain(&self.spares) {
            if all.iter().all(|known| known.wwid != disk.wwid) {
                all.push(disk);
            }
        }
        all
    }

    /// Looks up a disk by WWID.
    #[must_use]
    pub fn place(&self, wwid: &str) -> Option<&DiskPlace> {
        let mut all = self.voters().chain(&self.wanted).chain(&self.spares);
        all.find(|disk| disk.wwid == wwid)
    }

    /// Returns the disks that will vote once all requested changes are complete.
    #[must_use]
    pub fn target_voters(&self) -> &[DiskPlace] {
        let lists = [&self.wanted, &self.next];
        let asked = lists.into_iter().find(|disks| !disks.is_empty());
        asked.unwrap_or(&self.present)
    }

    /// Returns whether the owner last reported that it can write to the disk.
    #[must_use]
    pub fn responds(&self, wwid: &str) -> bool {
        !self.silent.iter().any(|silent| silent == wwid)
    }

    /// Returns how many more disks can fail without leaving the cluster ownerless.
    #[must_use]
    pub fn tolerable_failures(&self) -> usize {
        let sets = [&self.present, &self.next];
        let sets = sets.into_iter().filter(|disks| !disks.is_empty());
        let to_spare = sets.map(|disks| {
            let responsive = disks.iter().filter(|disk| self.responds(&disk.wwid));
            responsive.count().saturating_sub(majority(disks.len()))
        });
        to_spare.min().unwrap_or(0)
    }
}

const fn majority(disks: usize) -> usize {
    disks / 2 + 1
}

fn encode_disks(disks: &[DiskPlace]) -> Vec<String> {
    let of = |disk: &DiskPlace| {
        let bytes = disk.log_bytes.map(|(from, end)| format!("{from}-{end}"));
        let bytes = bytes.unwrap_or_else(|| "all".into());
        [disk.wwid.clone(), disk.name.clone(), bytes]
    };
    disks.iter().flat_map(of).collect()
}

fn parse_disks(texts: &[String]) -> Option<Vec<DiskPlace>> {
    let (disks, []) = texts.as_chunks::<3>() else {
        return None;
    };
    let place = |[wwid, name, bytes]: &[String; 3]| {
        let bytes = match bytes.split_once('-') {
            Some((from, end)) => Some((from.parse().ok()?, end.parse().ok()?)),
            None if bytes == "all" => None,
            None => return None,
        };
        Some(DiskPlace::new(wwid.clone(), name.clone(), bytes))
    };
    disks.iter().map(place).collect()
}
