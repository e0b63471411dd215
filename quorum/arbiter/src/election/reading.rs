//! What any node can read from an election's log.

use super::InDoubt;
use std::time::Duration;

/// The result of [`Election::read`](super::Election::read).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Reading<T> {
    /// What the closure has made of the state.
    pub value: T,
    /// The number of records behind that state. It is comparable between nodes.
    pub position: u64,
    /// How long ago this node last read the log to its end, and applied it. It grows while the disk
    /// is unreachable, and while the node is slower than the leader.
    pub age: Duration,
    /// The last leader, unless it has resigned. Another node may have died, or dropped its leader.
    /// A node that has campaigned names itself only while it leads.
    pub leader: Option<LeaderInfo>,
    /// How often the state was restored, which can change it without a record.
    pub(super) restores: u64,
    /// The state has every commit that a term before this one has stored, or will ever store.
    pub(super) settled_below: u64,
}

/// A leader, as its log describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LeaderInfo {
    /// Its node number.
    pub node: u8,
    /// Its [fencing number](super::Leader::fencing_number). For a leader of version 0.1.4, this
    /// can be larger.
    pub term: u64,
    /// What it has passed to [`Builder::advertise`](super::Builder::advertise).
    pub value: Vec<u8>,
}

impl<T> Reading<T> {
    pub(super) fn with<U>(&self, value: U) -> Reading<U> {
        Reading {
            value,
            position: self.position,
            age: self.age,
            leader: self.leader.clone(),
            restores: self.restores,
            settled_below: self.settled_below,
        }
    }

    /// Returns whether a commit that this state lacks can no longer take effect.
    pub(super) fn settles(&self, commit: InDoubt) -> bool {
        commit.term < self.settled_below || commit.position.is_some_and(|it| it <= self.position)
    }

    pub(super) fn differs_from(&self, other: &Self) -> bool {
        (self.position, self.restores, &self.leader)
            != (other.position, other.restores, &other.leader)
    }
}
