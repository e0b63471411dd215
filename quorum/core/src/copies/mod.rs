//! Decides what each node does with its copy of a replicated group, so that a stale copy is never
//! promoted.
//!
//! ```text
//!   lost       writes wait ─► entry without that copy ─► writes continue
//!   promoted   detach ─► check ─► closed primary ─► others continue ─► entry ─► open
//!   caught up  follow ─► every write waits for the copy ─► copy is complete ─► entry with it
//!   stopped    stop ─► ask the others for their positions ─► entry with that mark
//! ```
//!
//! The log holds a [record](crate::views::Copies) of the current copies, and the planner assigns
//! the group only to their nodes. A node runs one [`ReplicaController`] per group for which it
//! keeps a copy. The controller is independent of the resource type. A driver describes each copy
//! as an [`Inspection`], carries out one [`Action`], and then inspects again. If a type cannot
//! start with clients shut out, the start is logged before the copy is promoted.
//!
//! Invariants:
//! * every write waits for each copy that the record names, and for each that a pending or
//!   abandoned [`Question`] would add;
//! * writes stop waiting for a copy only after a new entry without it, even if the record does not
//!   name it, because that entry invalidates every earlier request;
//! * a primary opens only after an entry that names only copies that have continued with it, and a
//!   start that never opened restores the earlier record;
//! * every copy that the record names contains its [`Mark`], and one that does not is not promoted;
//! * a copy discards data only for an open primary, and only while the record does not name it;
//! * a copy discards data only if its provenance or a comparison proves that the primary has all
//!   its acknowledged writes, or if an operator asks for that.
//!
//! Under a [`Quorum`](crate::views::Quorum), writes wait for only some of the copies in the record.
//! Any single standby may therefore lack a write, so enough copies must be compared before one is
//! promoted.

mod async_loss;
mod circumstances;
mod content;
mod controller;
mod inspection;
mod lineage;
mod move_losses;
mod provenance;
mod reconcile;
mod starting;

pub use crate::node::yielding::may_lose_partition;
pub use crate::views::marks::{Mark, Marks};
pub(crate) use crate::views::marks::{marks_as_texts, parse_marks};
pub use async_loss::unaccepted_async_loss;
pub use circumstances::Circumstances;
pub use content::{Comparison, Content, LastRun, LogHistory};
pub use controller::ReplicaController;
pub use inspection::{Action, Inspection, Phase, Proposal};
pub use lineage::{Lineage, MissingMarkReason};
pub use move_losses::MoveLosses;
pub use provenance::{Doubt, Provenance};

use crate::database::Epochs;
use crate::ids::Position;
use crate::views::{Assignment, Copies};
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// What the cluster knows about a group, as one node sees it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ReplicationContext {
    /// This node.
    pub me: String,
    /// The group's current assignment.
    pub assignment: Option<Assignment>,
    /// The record of current copies, or `None` before the group's first start.
    pub record: Option<Copies>,
    /// The history of the log that has this record.
    pub epochs: Epochs,
    /// Whether the cluster log was recovered after the record of current copies was written.
    pub is_doubted: bool,
    /// An operator has chosen this node's copy, and it has not been promoted since.
    pub is_forced: bool,
    /// Whether this node has a lease and its database has reached that lease's position.
    pub is_fresh: bool,
    /// The other nodes whose copies may be current: reachable, not leaving and not asynchronous.
    pub present: BTreeSet<String>,
    /// What the other nodes have reported about their copies. Used only before the group's first
    /// start.
    pub others: RemoteDataPresence,
    /// The name of the group.
    pub group: String,
    /// The other nodes that run a recent enough version. Such a node can report its copy's
    /// position, and can continue as the standby of a closed primary.
    pub answering: BTreeSet<String>,
    /// Whether a log entry may be written just to advance the history marks. True once enough time
    /// has passed since the last entry.
    pub is_mark_due: bool,
    /// How many standbys have to confirm a write; `None` for all that are current.
    pub acks: Option<usize>,
}

/// Whether the data of a new group exists on another node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum RemoteDataPresence {
    /// Not every node has reported yet.
    #[default]
    Unknown,
    /// All other copies are empty.
    Empty,
    /// The named node has data.
    DataOn(String),
}

/// This node's copy of one resource, as its driver finds it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LocalCopyState {
    /// The state of the copy's data.
    pub data: Data,
    /// The copy's replication role.
    pub role: Role,
    /// The resource is starting, and waits for the permission to promote.
    pub wants_promotion: bool,
    /// On a primary, the links to the other copies, by node. Must include every copy that writes
    /// wait for. A missing entry means [`Link::Apart`].
    pub links: BTreeMap<String, Link>,
}

/// The state of a copy's data. This does not say whether the copy is current; only the cluster's
/// record of current copies does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Data {
    /// The copy's disk has failed, or the copy is known to be outdated. The copy may lack writes
    /// even if it is recorded as current.
    Failed,
    /// No data.
    Empty,
    /// A mixture of old and new data during resynchronisation.
    Partial,
    /// Consistent data from some point in time.
    Whole,
}

/// The replication role of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Role {
    /// Disconnected.
    Apart,
    /// A standby of the primary with the given assignment. `None` means that the copy is merely
    /// still connected.
    Follows(Option<Position>),
    /// Accepting writes.
    Primary,
}

/// The state of another copy relative to the primary, ordered from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Link {
    /// Writes wait for the copy, but it does not accept them.
    Lost,
    /// Writes do not wait for the copy, which is absent or far behind.
    Apart,
    /// Writes do not wait for the copy, which has caught up.
    Ready,
    /// Writes wait for the copy, which may lack earlier writes.
    Awaited,
    /// Writes wait for the copy, which has all earlier writes.
    Current,
}

impl Link {
    /// Whether writes wait for the copy.
    #[must_use]
    pub const fn is_awaited(self) -> bool {
        matches!(self, Self::Lost | Self::Awaited | Self::Current)
    }
}

/// A request to update the record of current copies.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Question {
    /// The requesting node's assignment.
    #[n(0)]
    pub assignment: Position,
    /// The log position of the record of current copies that the request is based on.
    #[n(1)]
    pub read: Option<Position>,
    /// The whole new set, sorted.
    #[n(2)]
    pub current: Vec<String>,
}

/// An [`Action`] for copies that have no history and cannot start closed. A number is the index of
/// a [`LocalCopyState`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Step {
    /// Send this request to the owner, and pass the reply to [`ReplicaController::answered`].
    Ask(Question),
    /// Initialise the data of a new group.
    Create(usize),
    /// Become a standby of the group's node, discarding any divergent data.
    Follow(usize),
    /// Drop every connection without notice, and stop a primary without acknowledging any write.
    Part(usize),
    /// From now on writes wait for exactly these copies.
    WaitFor(usize, BTreeSet<String>),
    /// The resource may promote this copy. Writes do not wait for any other copy.
    Promote(usize),
    /// The resource may not promote this copy, for this reason.
    Refuse(usize, String),
}
