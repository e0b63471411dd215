//! How a group's node sees a disk, so that a standby can compare its own view.

use super::Source;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// The part of a record that version 0.1.4 lacks. An owner of that version drops it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Traits {
    /// The size in units of 512 bytes, or zero if it is unknown.
    #[n(0)]
    pub sectors: u64,
    /// Whether the disk is used through a multipath map.
    #[n(1)]
    pub is_multipath: bool,
    /// The sizes of the partitions that the group uses, by number.
    #[n(2)]
    pub partitions: BTreeMap<u32, u64>,
    /// The kernel's names for the types of the group's file systems on the disk.
    #[n(3)]
    pub file_systems: BTreeSet<String>,
    /// The settings that choose the disk without being part of its source: a device in a guest's
    /// definition, or the `uuid` of a volume group. Editing one adopts another disk.
    #[n(4)]
    pub selectors: BTreeMap<Source, BTreeSet<String>>,
}

impl Traits {
    /// Adds what `other` knows. The larger size wins, because a node may have missed a growth.
    pub fn merge(&mut self, other: &Self) {
        self.sectors = self.sectors.max(other.sectors);
        self.is_multipath |= other.is_multipath;
        for (number, sectors) in &other.partitions {
            let own = self.partitions.entry(*number).or_default();
            *own = (*own).max(*sectors);
        }
        self.file_systems.extend(other.file_systems.iter().cloned());
        for (source, selectors) in &other.selectors {
            self.selectors
                .entry(source.clone())
                .or_insert_with(|| selectors.clone());
        }
    }
}
