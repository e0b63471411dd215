//! What a driver gives to [`Steward::decide`](super::Steward::decide), and what it gets back.

use super::{Lineage, Link, Look, Marks, Question, Role, Step, marks_as_texts};
use crate::change::Verb;
use crate::views::Quorum;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// This node's copy of one resource, and what the other nodes have reported of theirs.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Inspection {
    /// The name of the resource.
    pub resource: String,
    /// What it holds and does. A copy that is no primary lists a link only if it is connected to
    /// that copy and both have the same data: [`Link::Awaited`] if the other one is primary, and
    /// [`Link::Current`] if not.
    pub look: Look,
    /// Its type can run a primary that admits no clients.
    pub starts_closed: bool,
    /// How far its start or its stop is.
    pub phase: Phase,
    /// How long it has wanted a promotion, or has been in that phase.
    pub waited: Duration,
    /// Its history, if its type has one. The position of a primary is one that a crash would keep.
    pub lineage: Option<Lineage>,
    /// It has been running since it followed an open primary, so it cannot have been rolled back.
    pub is_vouched: bool,
    /// Of a primary: how far each other copy has replayed.
    pub replayed: BTreeMap<String, u64>,
    /// Of a primary whose writes wait for only some of the awaited copies: for how many.
    pub acks: Option<usize>,
    /// What other nodes have found after this start or stop began, and after they had left the
    /// previous primary. `None` stands for a copy without usable data.
    pub answers: BTreeMap<String, Option<Lineage>>,
    /// The history of the primary on another node, while that one is closed.
    pub closed_primary: Option<Lineage>,
}

/// How far the start or the stop of a resource is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[non_exhaustive]
pub enum Phase {
    /// Neither is under way. A primary is open.
    #[default]
    Steady,
    /// It is becoming a closed primary.
    Starting,
    /// It runs as a primary, and admits no clients.
    Closed,
    /// The last start that was allowed has failed, and has certainly written nothing.
    Unstarted,
    /// It has stopped in good order, and waits for [`Action::Finish`].
    Stopped,
}

impl Inspection {
    /// A copy of a type that has no history and cannot start closed.
    #[must_use]
    pub fn new(resource: &str, look: Look) -> Self {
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
        }
    }

    /// Whether clients can write to it.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.look.role == Role::Primary && self.phase == Phase::Steady
    }

    /// How another copy stands with this one as its primary.
    pub(super) fn link(&self, node: &str) -> Link {
        let link = self.look.links.get(node);
        let link = link.filter(|_| self.look.role == Role::Primary);
        link.copied().unwrap_or(Link::Apart)
    }
}

/// A request for another record.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Proposal {
    /// The new set, and the record that it replaces.
    pub question: Question,
    /// The new marks.
    pub marks: Marks,
    /// What is promised if that is less than every write on every copy of the set.
    pub quorum: Option<Quorum>,
}

impl Proposal {
    /// The change that the owner is asked for. Below protocol level 3 there are neither marks nor
    /// a quorum, so an older owner understands it.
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

/// What a driver does next. A number is the index of an [`Inspection`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Action {
    /// Send this to the owner, and report its answer with
    /// [`Steward::recorded`](super::Steward::recorded).
    Record(Proposal),
    /// Make the first data of a new group.
    Create(usize),
    /// Become a standby of the node that has the group, giving up whatever differs from it.
    Follow(usize),
    /// Become or stay a standby of that node, without giving up anything.
    Continue(usize),
    /// Drop every connection without notice, and end a primary without acknowledging a write.
    Part(usize),
    /// From now on writes wait for exactly these copies.
    WaitFor(usize, BTreeSet<String>),
    /// From now on writes wait for any so many of these copies.
    WaitForAny(usize, BTreeSet<String>, usize),
    /// The resource may promote this copy, closed if it can. Writes wait for these copies.
    Promote(usize, BTreeSet<String>),
    /// The closed primary admits clients.
    Open(usize),
    /// The start of the resource fails, for this reason.
    Refuse(usize, String),
    /// The stop of the resource may end.
    Finish(usize),
}

impl Action {
    /// The same as a [`Step`]. Plain [`Look`]s lead to no other actions.
    pub(super) fn into_step(self) -> Option<Step> {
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
