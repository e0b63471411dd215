//! Decides whether a source still leads to the disks that the log records for it.
//!
//! | recorded disks found | further disks | verdict |
//! |---|---|---|
//! | all | any | growth |
//! | some | none | the others have left, unless the source lacks them |
//! | some | some | growth only if the labels of the others show that they have left |
//! | none | none | not found |
//! | none | some | replaced |
//!
//! Only the group's own volumes can vouch for a disk: a logical volume may lie on any disk that is
//! recorded for its volume group.

use super::{Record, Source, records_of};
use crate::views::Views;
use quorum_advice::{Several, Step};
use std::collections::{BTreeMap, BTreeSet};

/// What a source leads to on one node. Disks are given by their WWIDs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Resolution {
    /// The disks that were found.
    pub found: BTreeSet<String>,
    /// Those of them that are reached through a volume.
    pub stacked: BTreeSet<String>,
    /// The disks that each of the [selectors](super::Traits::selectors) leads to.
    pub selected: BTreeMap<String, BTreeSet<String>>,
    /// Whether a device is missing, so that there may be more disks.
    pub is_partial: bool,
    /// The recorded disks to which the node has no path.
    pub absent: BTreeSet<String>,
    /// The recorded disks whose labels differ from those of all found disks.
    pub departed: BTreeSet<String>,
    /// Pairs of a found disk and another disk with the same label.
    pub copies: BTreeSet<(String, String)>,
}

/// Why a source must not start on a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Mismatch {
    /// Other disks stand in for recorded ones.
    Replaced {
        /// The disks that were not found.
        recorded: Vec<String>,
        /// The disks that were found instead.
        found: Vec<String>,
    },
    /// These two disks have the same label, and chance would choose between them.
    Ambiguous(String, String),
    /// The node has no path to this recorded disk, which may yet appear.
    Absent(String),
    /// The node has this recorded disk, but the source leads to none.
    NotFound(String),
}

impl Resolution {
    /// Compares the disks with the records of `group`.
    ///
    /// # Errors
    /// Returns the first difference that forbids a start.
    pub fn check(&self, views: &Views, group: &str, source: &Source) -> Result<(), Mismatch> {
        let (recorded, others): (Vec<_>, Vec<_>) =
            records_of(views, group).partition(|one| one.sources.contains(source));
        let in_use = others.iter().filter(|one| !one.sources.is_empty());
        let mut vouched = BTreeSet::from_iter(in_use.map(|one| one.disk.wwid.clone()));
        vouched.retain(|wwid| self.stacked.contains(wwid));
        for (expected, found) in self.comparisons(source, &recorded) {
            self.compare(source, &expected, found, &vouched)?;
        }
        // The agents for md and ZFS search all disks again, and may then choose the other one.
        let is_settled =
            |wwid: &str| !source.is_redundant() && recorded.iter().any(|one| one.disk.wwid == wwid);
        match self.copies.iter().find(|(found, _)| !is_settled(found)) {
            Some((one, other)) => Err(Mismatch::Ambiguous(one.clone(), other.clone())),
            None => Ok(()),
        }
    }

    /// Pairs recorded disks with found ones. A selector that was edited has no recorded disks.
    fn comparisons(
        &self,
        source: &Source,
        recorded: &[&Record],
    ) -> Vec<(BTreeSet<String>, &BTreeSet<String>)> {
        let wwid = |record: &&Record| record.disk.wwid.clone();
        let is_unresolved = self.is_partial && self.selected.is_empty();
        if is_unresolved || recorded.iter().any(|one| one.selectors(source).is_none()) {
            return vec![(recorded.iter().map(wwid).collect(), &self.found)];
        }
        let pairs = self.selected.iter().map(|(selector, found)| {
            let own = recorded.iter().filter(|one| {
                one.selectors(source)
                    .is_some_and(|all| all.contains(selector))
            });
            (own.map(wwid).collect(), found)
        });
        pairs.collect()
    }

    fn compare(
        &self,
        source: &Source,
        expected: &BTreeSet<String>,
        found: &BTreeSet<String>,
        vouched: &BTreeSet<String>,
    ) -> Result<(), Mismatch> {
        let (mut missing, new) = (expected - found, &(found - expected) - vouched);
        if !expected.is_disjoint(found) {
            missing = &missing - &self.departed;
        }
        let Some(first) = missing.first().cloned() else {
            return Ok(());
        };
        // A source that still lacks a member may only be waiting for the recorded one.
        let may_be_late =
            self.is_partial && missing.is_subset(&self.absent) && !expected.is_disjoint(found);
        if !new.is_empty() && !may_be_late {
            let (recorded, found) = (Vec::from_iter(missing), Vec::from_iter(new));
            return Err(Mismatch::Replaced { recorded, found });
        }
        let is_needed = self.is_partial || source.is_redundant();
        match missing.intersection(&self.absent).next() {
            Some(wwid) if is_needed => Err(Mismatch::Absent(wwid.clone())),
            _ if is_needed && found.is_empty() => Err(Mismatch::NotFound(first)),
            _ => Ok(()),
        }
    }
}

impl Mismatch {
    /// Returns whether a start could use a disk that is not the group's.
    #[must_use]
    pub const fn is_wrong_disk(&self) -> bool {
        matches!(self, Self::Replaced { .. } | Self::Ambiguous(..))
    }

    /// Returns the message for the operator, with the next step.
    #[must_use]
    pub fn describe(&self, group: &str, source: &Source) -> String {
        match self {
            Self::Replaced { recorded, found } => format!(
                "{source} leads to the disk {} instead of {}; correct the name or the LUN mapping. \
                 To adopt a replacement: {}",
                found.join(" and "),
                recorded.join(" and "),
                Step::forget_disks_confirmed(group, Several(recorded)),
            ),
            Self::Ambiguous(one, other) => format!(
                "{source} is ambiguous, because the disks {one} and {other} have the same UUID or \
                 label; unmap the copy from this node"
            ),
            Self::Absent(wwid) => format!(
                "it has no path to the disk {wwid} of {source}. If that is gone for good: {}",
                Step::forget_disks_confirmed(group, wwid)
            ),
            Self::NotFound(wwid) => {
                format!(
                    "{source} does not lead to its disk {wwid}; see `{}`",
                    Step::list_disks()
                )
            }
        }
    }
}
