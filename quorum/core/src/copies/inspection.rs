//! The inputs and outputs of [`ReplicaController::decide`](super::ReplicaController::decide).

use super::{
    Circumstances, Lineage, Link, LocalCopyState, Marks, Question, Role, Step, marks_as_texts,
};
use crate::change::Verb;
use crate::views::Quorum;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The state of this node's copy of one resource, and the other nodes' reports about their copies.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Inspection {
    /// The name of the resource.
    pub resource: String,
    /// The copy's data and role. A non-primary copy lists a link to another copy only if the two
    /// are connected and have the same data. The link is [`Link::Awaited`] if the other copy is the
    /// primary, and [`Link::Current`] otherwise.
    pub look: LocalCopyState,
    /// Whether the resource type can run a primary that admits no clients.
    pub starts_closed: bool,
    /// The progress of the resource's start or stop.
    pub phase: Phase,
    /// How long the copy has been waiting for promotion, or has been in `phase`.
    pub waited: Duration,
    /// The copy's history, if its type has one. A primary reports a position that would survive a
    /// crash.
    pub lineage: Option<Lineage>,
    /// Whether the copy has followed an open primary and has kept running ever since. If so, its
    /// data cannot have been rolled back.
    pub is_vouched: bool,
    /// On a primary, the replay position of each other copy.
    pub replayed: BTreeMap<String, u64>,
    /// How many copies must confirm each write. Set only on a primary that needs confirmation from
    /// just some of the awaited copies.
    pub acks: Option<usize>,
    /// The history of each other node's copy. Each node read it after this start or stop began, and
    /// after detaching from the previous primary. `None` means that the copy has no usable data.
    pub answers: BTreeMap<String, Option<Lineage>>,
    /// The history of the primary on another node, while that primary does not accept clients.
    pub closed_primary: Option<Lineage>,
    /// What only our own drivers find out.
    pub circumstances: Circumstances,
}

/// The progress of a resource's start or stop.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum Phase {
    /// No start or stop is in progress. If the copy is the primary, it accepts clients.
    #[default]
    Steady,
    /// The copy is becoming a closed primary, which runs but admits no clients.
    Starting,
    /// The copy runs as a primary but admits no clients.
    Closed,
    /// The last permitted start failed, and is known to have written nothing.
    Unstarted,
    /// The copy has stopped cleanly and is waiting for [`Action::Finish`].
    Stopped,
}

impl Inspection {
    /// Creates an inspection for a resource type that keeps no history and cannot start a primary
    /// without accepting clients.
    #[must_use]
    pub fn new(resource: &str, look: LocalCopyState) -> Self {
        Self {
            resource: resource.to_owned(),
            look,
            starts_closed: false,
            phase: Phase::Steady,
            waited: Duration::ZERO,
            lineage: None,
            is_vouched: false,
            replayed: BTreeMap::new(),
            acks: None,
            answers: BTreeMap::new(),
            closed_primary: None,
            circumstances: Circumstances::default(),
        }
    }

    /// Returns whether clients can write to this copy.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.look.role == Role::Primary && self.phase == Phase::Steady
    }

    /// Returns the state of the link from this copy, as the primary, to the copy on `node`.
    pub(super) fn link(&self, node: &str) -> Link {
        let link = self.look.links.get(node);
        let link = link.filter(|_| self.look.role == Role::Primary);
        link.copied().unwrap_or(Link::Apart)
    }
}

/// A request to update the record of current copies.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Proposal {
    /// The new set of current copies, and the record that it replaces.
    pub question: Question,
    /// The new marks.
    pub marks: Marks,
    /// The write quorum, if writes are not guaranteed to reach every current copy.
    pub quorum: Option<Quorum>,
}

impl Proposal {
    /// Converts the proposal into a change request for the owner.
    #[must_use]
    pub fn into_verb(self, group: String, at_ms: u64) -> Verb {
        let question = self.question;
        if self.marks.is_empty() && self.quorum.is_none() {
            return Verb::RecordCopies {
                group,
                question,
                at_ms,
            };
        }
        Verb::RecordMarks {
            group,
            question,
            marks: marks_as_texts(&self.marks),
            quorum: self.quorum,
            at_ms,
        }
    }
}

/// The next action for the caller to perform. Each index refers to an [`Inspection`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Action {
    /// Send this proposal to the owner, and pass the reply to
    /// [`ReplicaController::recorded`](super::ReplicaController::recorded).
    Record(Proposal),
    /// Initialise the data of a new group.
    Create(usize),
    /// Become a standby of the group's node, discarding any divergent data.
    Follow(usize),
    /// Become or remain a standby of the group's node without discarding data.
    Continue(usize),
    /// Drop every connection without notice, and stop a primary without acknowledging any write.
    Part(usize),
    /// From now on writes wait for exactly these copies.
    WaitFor(usize, BTreeSet<String>),
    /// From now on writes wait for the given number of these copies.
    WaitForAny(usize, BTreeSet<String>, usize),
    /// The resource may promote this copy. If supported, the new primary starts closed to clients.
    /// Writes wait for the given copies.
    Promote(usize, BTreeSet<String>),
    /// Let the closed primary admit clients.
    Open(usize),
    /// Fail the resource's start with this reason.
    Refuse(usize, String),
    /// Let the resource's stop complete.
    Finish(usize),
}

impl Action {
    /// Converts the action to a [`Step`]. Every action that results from plain [`LocalCopyState`]s
    /// can be converted.
    #[must_use]
    pub fn into_step(self) -> Option<Step> {
        Some(match self {
            Self::Record(proposal) => Step::Ask(proposal.question),
            Self::Create(index) => Step::Create(index),
            Self::Follow(index) => Step::Follow(index),
            Self::Part(index) => Step::Part(index),
            Self::WaitFor(index, nodes) => Step::WaitFor(index, nodes),
            Self::Promote(index, _) => Step::Promote(index),
            Self::Refuse(index, why) => Step::Refuse(index, why),
            Self::Continue(_) | Self::WaitForAny(..) | Self::Open(_) | Self::Finish(_) => {
                return None;
            }
        })
    }
}
