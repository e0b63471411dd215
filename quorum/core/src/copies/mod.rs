//! Replicated groups: what each node does with its copy, so that no old copy is ever promoted.
//!
//! ```text
//!   lost          writes wait ─► entry without that copy ─► writes continue
//!   promoted      leave the old primary ─► check ─► closed primary ─► others continue ─► entry ─► open
//!   caught up     follow ─► every write waits for the copy ─► it has everything ─► entry with it
//!   stopped       stop ─► ask the others how far they are ─► entry with that mark
//! ```
//!
//! The log holds a [record](crate::views::Copies) of the current copies, and the planner gives the
//! group only to their nodes. Each node has one [`Steward`] for each group that it keeps a copy of.
//! The steward knows no type of resource: a driver describes each copy as an [`Inspection`], and
//! carries out one [`Action`] before it inspects again. A type that cannot start closed has its
//! entry before the promotion.
//!
//! Invariants:
//! * every write waits for each copy that the record names, and for each that an open or abandoned
//!   [`Question`] would add;
//! * writes stop waiting for a copy only after a new entry without it, even if the record does not
//!   name it: that entry makes every earlier question void;
//! * a primary opens only after an entry that names no other copies than those that have continued
//!   with it, and a start that never opened gives the earlier record back;
//! * every copy that the record names contains its [`Mark`], and one that does not is not promoted;
//! * a copy gives up data only for an open primary, and only while the record does not name it.
//!
//! Under a [`Quorum`](crate::views::Quorum), writes wait for only some of the named copies, and
//! enough of them are compared before one is promoted.

mod inspection;
mod lineage;
mod starting;
mod steward;
mod tending;

pub use inspection::{Action, Inspection, Phase, Proposal};
pub use lineage::{Lack, Lineage, Mark, Marks};
pub(crate) use lineage::{marks_as_texts, marks_of_texts};
pub use steward::Steward;

use crate::ids::Position;
use crate::views::{Assignment, Copies};
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// What the cluster knows about a group, as one node sees it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub struct Duty {
    /// This node.
    pub me: String,
    /// The node that has the group.
    pub assignment: Option<Assignment>,
    /// The record; none before the group's first start.
    pub record: Option<Copies>,
    /// The log was recovered since the record was written.
    pub is_doubted: bool,
    /// An operator has chosen this node's copy, and it has not been promoted since.
    pub is_forced: bool,
    /// This node has a lease, and its database is as new as that lease.
    pub is_fresh: bool,
    /// The other nodes whose copies may be current: they are heard, not leaving and not
    /// asynchronous.
    pub present: BTreeSet<String>,
    /// What the other nodes have reported of their copies. It matters only before the first start.
    pub others: Others,
    /// The name of the group.
    pub group: String,
    /// The other nodes whose programs say how far their copies are, and can continue with a closed
    /// primary.
    pub answering: BTreeSet<String>,
    /// The cluster's protocol level allows marks in the record.
    pub keeps_marks: bool,
    /// The last entry is old enough for another one that only moves the marks.
    pub is_mark_due: bool,
    /// How many standbys have to confirm a write; `None` for all that are current.
    pub acks: Option<usize>,
}

/// Whether the data of a new group exists on another node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum Others {
    /// Not every node has reported yet.
    #[default]
    Unknown,
    /// All other copies are empty.
    Empty,
    /// This node has data.
    DataOn(String),
}

/// This node's copy of one resource, as its driver finds it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Look {
    /// What it holds.
    pub data: Data,
    /// What it does.
    pub role: Role,
    /// The resource is starting, and waits for the permission to promote.
    pub wants_promotion: bool,
    /// Of a primary: the other copies by their nodes. It has to list every copy that writes wait
    /// for. One that is missing is [`Link::Apart`].
    pub links: BTreeMap<String, Link>,
}

/// What a copy holds. Only the record knows whether that is current.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Data {
    /// Its disk has failed, or it knows that it is old. It may lack writes although the record names it.
    Failed,
    /// Nothing.
    Empty,
    /// A mixture of old and new data, because it is being filled.
    Partial,
    /// Consistent data of some moment.
    Whole,
}

/// What a copy does.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Role {
    /// It is connected to nothing.
    Apart,
    /// It follows the primary of this assignment; none if it is only left connected.
    Follows(Option<Position>),
    /// It takes writes.
    Primary,
}

/// How another copy stands with the primary, from the worst to the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Link {
    /// Writes wait for it, and it does not take them.
    Lost,
    /// Writes do not wait for it, and it is absent or far behind.
    Apart,
    /// Writes do not wait for it, and it has caught up.
    Ready,
    /// Writes wait for it, but it may lack earlier ones.
    Awaited,
    /// Writes wait for it, and it has all earlier ones.
    Current,
}

impl Link {
    /// Whether writes wait for the copy.
    #[must_use]
    pub const fn is_awaited(self) -> bool {
        matches!(self, Self::Lost | Self::Awaited | Self::Current)
    }
}

/// A request for another record.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Question {
    /// The assignment under which the node asks.
    #[n(0)]
    pub assignment: Position,
    /// The record that it has read.
    #[n(1)]
    pub read: Option<Position>,
    /// The whole new set, sorted.
    #[n(2)]
    pub current: Vec<String>,
}

/// An [`Action`] for a driver that uses [`Steward::next`]. A number is the index of a [`Look`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// Send this to the owner, and report its answer with [`Steward::answered`].
    Ask(Question),
    /// Make the first data of a new group.
    Create(usize),
    /// Become a standby of the node that has the group, giving up whatever differs from it.
    Follow(usize),
    /// Drop every connection without notice, and end a primary without acknowledging a write.
    Part(usize),
    /// From now on writes wait for exactly these copies.
    WaitFor(usize, BTreeSet<String>),
    /// Writes wait for no other copy, and the resource may promote this one.
    Promote(usize),
    /// The resource may not promote this copy, for this reason.
    Refuse(usize, String),
}
