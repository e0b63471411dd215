//! The quorum disks of a cluster, of which a majority decides.
//!
//! Each list of disks is one key of the database, with three texts for a disk: its world-wide name, how a node calls it, and the
//! bytes of its log (`FROM-END`, or `all`).

use super::read::{Broken, Reader};
use super::{DiskPlace, Edit, key};
use crate::database::{Effect, Transaction, Value};

/// The quorum disks.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub struct DiskSet {
    /// The disks that count.
    pub present: Vec<DiskPlace>,
    /// While the set changes: the new one, which counts as well.
    pub next: Vec<DiskPlace>,
    /// The set that somebody wants. The owner prepares its disks, and then makes it the next one.
    pub wanted: Vec<DiskPlace>,
    /// Disks without a vote, which the owner keeps current.
    pub spares: Vec<DiskPlace>,
    /// The world-wide names of those to which the owner cannot write.
    pub silent: Vec<String>,
}

impl DiskSet {
    /// What stands where earlier versions read the name of the quorum disk. No disk has it, so they own nothing.
    pub const NO_SINGLE_DISK: &str = "several quorum disks";
    /// Who orders what an owner does to the set by itself.
    pub const ORDERED_BY: &str = "quorum disks";
    /// The numbers of disks that a set may have. An even number survives no more losses than the odd one below it.
    pub const SIZES: [usize; 3] = [1, 3, 5];
    /// The most spares.
    pub const SPARES_MAX: usize = 4;

    pub(crate) const KEYS: [&str; 5] = [
        "disks",
        "next_disks",
        "wanted_disks",
        "spare_disks",
        "silent_disks",
    ];

    /// A set of these disks.
    #[must_use]
    pub fn of(present: Vec<DiskPlace>) -> Self {
        Self {
            present,
            ..Self::default()
        }
    }

    pub(super) fn read(read: &Reader<'_>) -> Result<Option<Self>, Broken> {
        let list = |name: &str| {
            let why = "is no list of disks";
            places(&read.list(name)?).ok_or_else(|| read.broken(name, why))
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
        let lists = lists.into_iter().map(|disks| texts(disks));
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

    /// Takes over what this transaction changes of the disks that count.
    pub(crate) fn follow(&mut self, transaction: &Transaction) {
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
            let disks = value.and_then(Value::list).and_then(places);
            *list = disks.unwrap_or_default();
        }
    }

    /// How many of the present disks are a majority.
    #[must_use]
    pub const fn needed(&self) -> usize {
        majority(self.present.len())
    }

    /// Do the disks that `has` picks by their world-wide names decide? During a change that takes a majority of both sets.
    pub fn decides(&self, has: impl Fn(&str) -> bool) -> bool {
        self.agreed(|wwid| has(wwid).then_some(())).is_some()
    }

    /// The highest value that a majority has reached, of both sets during a change: a proof, or a position.
    pub fn agreed<T: Ord + Copy>(&self, of: impl Fn(&str) -> Option<T>) -> Option<T> {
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

    /// The disks that have a vote. One that stays during a change comes twice.
    pub fn voters(&self) -> impl Iterator<Item = &DiskPlace> + Clone {
        self.present.iter().chain(&self.next)
    }

    /// Has this disk a vote?
    #[must_use]
    pub fn counts(&self, wwid: &str) -> bool {
        self.voters().any(|disk| disk.wwid == wwid)
    }

    /// Every disk that is named, once.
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

    /// The disk with this world-wide name.
    #[must_use]
    pub fn place(&self, wwid: &str) -> Option<&DiskPlace> {
        let mut all = self.voters().chain(&self.wanted).chain(&self.spares);
        all.find(|disk| disk.wwid == wwid)
    }

    /// The disks that count when every change that was asked for is made.
    #[must_use]
    pub fn aim(&self) -> &[DiskPlace] {
        let lists = [&self.wanted, &self.next];
        let asked = lists.into_iter().find(|disks| !disks.is_empty());
        asked.unwrap_or(&self.present)
    }

    /// Can the owner write to this disk, as far as it has reported?
    #[must_use]
    pub fn responds(&self, wwid: &str) -> bool {
        !self.silent.iter().any(|silent| silent == wwid)
    }

    /// How many more disks may fail before the cluster is without an owner.
    #[must_use]
    pub fn may_fail(&self) -> usize {
        let sets = [&self.present, &self.next];
        let sets = sets.into_iter().filter(|disks| !disks.is_empty());
        let to_spare = sets.map(|disks| {
            let well = disks.iter().filter(|disk| self.responds(&disk.wwid));
            well.count().saturating_sub(majority(disks.len()))
        });
        to_spare.min().unwrap_or(0)
    }
}

const fn majority(disks: usize) -> usize {
    disks / 2 + 1
}

fn texts(disks: &[DiskPlace]) -> Vec<String> {
    let of = |disk: &DiskPlace| {
        let bytes = disk.log_bytes.map(|(from, end)| format!("{from}-{end}"));
        let bytes = bytes.unwrap_or_else(|| "all".into());
        [disk.wwid.clone(), disk.name.clone(), bytes]
    };
    disks.iter().flat_map(of).collect()
}

fn places(texts: &[String]) -> Option<Vec<DiskPlace>> {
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
