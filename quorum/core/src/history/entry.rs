//! One outage, as it is sent to the owner and stored.

use crate::ids::Position;
use minicbor::{Decode, Encode};

/// A period in which a group should have run but did not.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Entry {
    /// The start on the recording node's wall clock, in milliseconds since 1970.
    #[n(0)]
    pub start_ms: u64,
    /// The consecutive phases, each with its length in milliseconds.
    #[n(1)]
    pub phases: Vec<(Phase, u64)>,
    /// How the length relates to the true length.
    #[n(2)]
    pub precision: Precision,
    /// The class of the cause.
    #[n(3)]
    pub kind: Kind,
    /// The cause and the outcome in words.
    #[n(4)]
    pub cause: String,
    /// The assignment under which the group was last up.
    #[n(5)]
    pub assignment: Position,
    /// The node whose loss is the cause. Version 0.1.6 does not record it.
    #[n(6)]
    pub lost_node: Option<String>,
}

impl Entry {
    /// Returns the length in milliseconds.
    #[must_use]
    pub fn length_ms(&self) -> u64 {
        let lengths = self.phases.iter().map(|(_, ms)| *ms);
        lengths.fold(0, u64::saturating_add)
    }

    pub(super) fn end_ms(&self) -> u64 {
        self.start_ms.saturating_add(self.length_ms())
    }

    /// Removes the part before `start_ms`.
    pub(super) fn cut_before(&mut self, start_ms: u64) {
        let mut excess = start_ms.saturating_sub(self.start_ms);
        self.start_ms += excess;
        for (_, ms) in &mut self.phases {
            let cut = excess.min(*ms);
            (*ms, excess) = (*ms - cut, excess - cut);
        }
        self.phases.retain(|(_, ms)| *ms > 0);
    }

    /// Removes the part after `end_ms`.
    pub(super) fn cut_after(&mut self, end_ms: u64) {
        let mut left = end_ms.saturating_sub(self.start_ms);
        for (_, ms) in &mut self.phases {
            *ms = left.min(*ms);
            left -= *ms;
        }
        self.phases.retain(|(_, ms)| *ms > 0);
    }
}

/// How a recorded length relates to the true one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum Precision {
    /// Both ends were observed.
    #[n(0)]
    Exact,
    /// The group may have served during a part of the period.
    #[n(1)]
    AtMost,
    /// The outage may have begun earlier.
    #[n(2)]
    AtLeast,
}

/// The class of an outage's cause.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum Kind {
    /// The group's node stopped sending heartbeats.
    #[n(0)]
    NodeLost,
    /// A resource failed.
    #[n(1)]
    Failure,
    /// The group was frozen because its node had no lease.
    #[n(2)]
    Freeze,
    /// All nodes were shut down, or no remaining node saw the outage begin.
    #[n(3)]
    ClusterDown,
    /// A planned move.
    #[n(4)]
    Move,
    /// A planned restart.
    #[n(5)]
    Restart,
    /// The start of a stopped group, which is tracked but never recorded.
    #[n(6)]
    Start,
}

impl Kind {
    /// Returns whether the interruption was intended.
    #[must_use]
    pub const fn is_planned(self) -> bool {
        matches!(self, Self::Move | Self::Restart | Self::Start)
    }

    /// Returns the name in JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::NodeLost => "node-lost",
            Self::Failure => "failure",
            Self::Freeze => "freeze",
            Self::ClusterDown => "cluster-down",
            Self::Move => "move",
            Self::Restart => "restart",
            Self::Start => "start",
        }
    }
}

/// A phase of an outage.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum Phase {
    /// The loss of its node to be noticed.
    #[n(0)]
    Detect,
    /// The lease of its lost node to expire.
    #[n(1)]
    Lease,
    /// Its resources to stop.
    #[n(2)]
    Stop,
    /// A quorum, a node that can run it, the next restart, or an operator.
    #[n(3)]
    Wait,
    /// Its node to get a lease again.
    #[n(4)]
    Frozen,
    /// Its resources to start.
    #[n(5)]
    Start,
}

impl Phase {
    /// Returns the name in text and JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Detect => "detect",
            Self::Lease => "lease",
            Self::Stop => "stop",
            Self::Wait => "wait",
            Self::Frozen => "frozen",
            Self::Start => "start",
        }
    }
}

/// A change to one group's history. Repeating it has no effect.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Update {
    /// The group was first seen up at this time, in milliseconds since 1970.
    #[n(0)]
    Begin(#[n(0)] u64),
    /// An outage has ended.
    #[n(1)]
    Outage(#[n(0)] Entry),
    /// A node that was taken for lost ran this assignment until its lease expired.
    #[n(2)]
    Survived(#[n(0)] Position),
}
