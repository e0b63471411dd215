//! Which keys may use a hosted disk.

use crate::identity::Fingerprint;
use quorum_core::ids::Position;
use serde::{Deserialize, Serialize};

/// What the host of a disk needs to know about its cluster. A node derives the roster from its
/// database; a witness receives it from the nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Roster {
    /// The position (epoch and index) of the database from which the roster was derived.
    pub position: (u64, u64),
    /// The cluster's nodes.
    pub nodes: Vec<Member>,
    /// Whether this disk belongs to the voting set.
    pub votes: bool,
    /// Whether this is the only quorum disk. If so, its contents cannot be restored from another
    /// disk.
    pub is_only_disk: bool,
    /// Whether a shared disk votes, so that the owner gives no hosted disk a vote by itself.
    #[serde(default)]
    pub on_shared_disks: bool,
    /// Whether the cluster has been destroyed, so that a witness can delete its files.
    #[serde(default)]
    pub is_destroyed: bool,
}

/// A node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The node's name.
    pub name: String,
    /// The fingerprint of the node's key.
    pub fingerprint: String,
}

impl Roster {
    /// A roster for a disk without a vote.
    pub const fn new(position: Position, nodes: Vec<Member>) -> Self {
        Self {
            position: (position.epoch.0, position.place),
            nodes,
            votes: false,
            is_only_disk: false,
            on_shared_disks: false,
            is_destroyed: false,
        }
    }

    /// The node with this key.
    pub(super) fn node(&self, key: Fingerprint) -> Option<&Member> {
        let key = key.to_string();
        self.nodes.iter().find(|node| node.fingerprint == key)
    }

    /// Returns whether the two rosters differ in anything but their position.
    pub fn differs_from(&self, other: &Self) -> bool {
        (
            &self.nodes,
            self.votes,
            self.is_only_disk,
            self.on_shared_disks,
        ) != (
            &other.nodes,
            other.votes,
            other.is_only_disk,
            other.on_shared_disks,
        )
    }
}
