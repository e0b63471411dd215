//! Gaps: the disks and nodes that a member cannot reach. The member would need them if the owner
//! failed.
//!
//! A member talks only to the owner. In normal operation, it would not notice losing access to a
//! quorum disk or to another member. Each member therefore tests these connections, and includes
//! any failures ("gaps") in its state report.

use super::{Facts, NodeFacts, ObservedNode};
use crate::node::Interface;
use crate::views::Views;

/// Something that a member cannot reach or use.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[non_exhaustive]
pub enum Gap {
    /// A quorum disk, by its world-wide name.
    Disk(String),
    /// Another member, by its name.
    Node(String),
    /// A power device whose check has failed, by its id.
    PowerDevice(String),
    /// A node that the owner cannot switch off, by its name.
    Fencing(String),
    /// A declared path of unfenced storage at which no shared file system is mounted.
    Mount(String),
    /// The node's own state directory, to which it cannot write.
    StateDirectory,
    /// The node's HTTPS certificate, which is invalid or about to expire.
    Certificate,
}

impl Gap {
    /// Encodes the connectivity gap as an entry in a node's network map. The entry's name cannot
    /// clash with a real network. Owners of all versions forward the entry.
    #[must_use]
    pub fn entry(&self, why: String) -> (String, Interface) {
        let fault = Some(why);
        let interface = Interface {
            fault,
            ..Interface::default()
        };
        (self.key(), interface)
    }

    pub(crate) fn key(&self) -> String {
        match self {
            Self::Disk(wwid) => format!("(disk) {wwid}"),
            Self::Node(name) => format!("(node) {name}"),
            Self::PowerDevice(id) => format!("(power) {id}"),
            Self::Fencing(name) => format!("(fencing) {name}"),
            Self::Mount(path) => format!("(mount) {path}"),
            Self::StateDirectory => "(state) directory".to_owned(),
            Self::Certificate => "(https) certificate".to_owned(),
        }
    }

    pub(super) fn from_key(key: &str) -> Option<Self> {
        match key.split_once(' ')? {
            ("(disk)", wwid) => Some(Self::Disk(wwid.to_owned())),
            ("(node)", name) => Some(Self::Node(name.to_owned())),
            ("(power)", id) => Some(Self::PowerDevice(id.to_owned())),
            ("(fencing)", name) => Some(Self::Fencing(name.to_owned())),
            ("(mount)", path) => Some(Self::Mount(path.to_owned())),
            ("(state)", "directory") => Some(Self::StateDirectory),
            ("(https)", "certificate") => Some(Self::Certificate),
            _ => None,
        }
    }
}

impl ObservedNode {
    /// Iterates over the quorum disks and members that the node cannot reach, each with the reason.
    pub fn gaps(&self) -> impl Iterator<Item = (Gap, &str)> {
        let faults = self.faults.iter();
        faults.filter_map(|(key, why)| Some((Gap::from_key(key)?, why.as_str())))
    }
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

/// Returns whether this member could take the quorum disks and replicate changes to all other
/// members.
pub(crate) fn can_own(views: &Views, seen: &Facts<'_>, name: &str) -> bool {
    let Some(node) = seen.nodes.get(name).filter(|node| node.member) else {
        return false;
    };
    let reaches_disks = views.cluster.forms_quorum(|wwid| node.reaches_disk(wwid));
    let mut gaps = node.faults.gaps.keys();
    let misses_member = gaps.any(|gap| matches!(gap, Gap::Node(one) if seen.is_member(one)));
    views.uses_disk(name) && reaches_disks && !misses_member && !node.faults.is_lagging
}
