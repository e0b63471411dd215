//! Gaps: the disks and nodes that a member cannot reach. The member would need them if the owner
//! failed.
//!
//! A member talks only to the owner. In normal operation, it would not notice losing access to a
//! quorum disk or to another member. Each member therefore tests these connections, and includes
//! any failures ("gaps") in its state report.

use super::{Facts, NodeFacts};
use crate::conditions::{Expiry, Probe, ProbeInstance};
use crate::kinds::{self, TypeFacts};
use crate::views::Views;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of groups that a node's state names as unchecked. Types stand for any others.
const NAMED_GROUPS_MAX: usize = 64;

/// Something that a member cannot reach or use.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum Gap {
    /// A quorum disk, by its world-wide name.
    #[n(0)]
    Disk(#[n(0)] String),
    /// Another member, by its name.
    #[n(1)]
    Node(#[n(0)] String),
    /// A power device whose check has failed, by its id.
    #[n(2)]
    PowerDevice(#[n(0)] String),
    /// A node that the owner cannot switch off, by its name.
    #[n(3)]
    Fencing(#[n(0)] String),
    /// A declared path of unfenced storage at which no shared file system is mounted.
    #[n(4)]
    Mount(#[n(0)] String),
    /// The node's own state directory, to which it cannot write.
    #[n(5)]
    StateDirectory,
    /// The node's HTTPS certificate, which is invalid or about to expire.
    #[n(6)]
    Certificate,
    /// A group whose prerequisites the node doubts or cannot check, by its name.
    #[n(7)]
    UncheckedGroup(#[n(0)] String),
    /// A resource type whose prerequisites the node cannot check, by its name.
    #[n(8)]
    UncheckedType(#[n(0)] String),
    /// A failed group of which something may still be on the node, by its name.
    #[n(9)]
    Remains(#[n(0)] String),
}

impl NodeFacts {
    pub(super) fn has_gap(&self, gap: &Gap) -> bool {
        self.faults.gaps.contains_key(gap)
    }

    pub(super) fn lacks_mount(&self, path: &str) -> bool {
        self.has_gap(&Gap::Mount(path.to_owned()))
    }

    pub(super) fn reaches_disk(&self, wwid: &str) -> bool {
        !self.has_gap(&Gap::Disk(wwid.to_owned()))
    }
}

/// Returns whether another member holds the disk, and has found its reservation changes too slow
/// for a takeover by `name`.
pub(super) fn is_slow_for(nodes: &BTreeMap<String, NodeFacts>, name: &str, wwid: &str) -> bool {
    let mut all = nodes.iter();
    all.any(|(holder, node)| node.slow_changes.contains(wwid) && node.member && holder != name)
}

/// Returns whether this member could take the quorum disks and replicate changes to all other
/// members.
pub(crate) fn can_own(views: &Views, seen: &Facts, name: &str) -> bool {
    let Some(node) = seen.nodes.get(name).filter(|node| node.member) else {
        return false;
    };
    let can_take = |wwid: &str| node.reaches_disk(wwid) && !is_slow_for(&seen.nodes, name, wwid);
    let reaches_disks = views.cluster.forms_quorum(can_take);
    let mut gaps = node.faults.gaps.keys();
    let misses_member = gaps.any(|gap| matches!(gap, Gap::Node(one) if seen.is_member(one)));
    views.uses_disk(name) && reaches_disks && !misses_member && !node.faults.is_lagging
}

/// Returns the gaps by which a node with these overdue probes asks to be tried last.
#[must_use]
pub fn unchecked_gaps(overdue: &BTreeSet<ProbeInstance>) -> BTreeSet<Gap> {
    let mut gaps = BTreeSet::new();
    for ProbeInstance { probe, target } in overdue {
        match (probe.declaration().expiry, target) {
            (Expiry::Unknown | Expiry::Fails, _) => {}
            (Expiry::TriedLast, Some(group)) if gaps.len() < NAMED_GROUPS_MAX => {
                gaps.insert(Gap::UncheckedGroup(group.clone()));
            }
            (Expiry::TriedLast, _) => {
                let types = dependent_types(*probe);
                gaps.extend(types.map(|one| Gap::UncheckedType(one.name.to_owned())));
            }
        }
    }
    gaps
}

/// Returns the types that declare `probe`. One that no type declares concerns them all.
fn dependent_types(probe: Probe) -> impl Iterator<Item = &'static TypeFacts> {
    let declares = move |one: &TypeFacts| one.needs.probes.contains(&probe);
    let is_general = !kinds::ALL.iter().any(declares);
    kinds::ALL
        .iter()
        .filter(move |one| is_general || declares(one))
}
