//! An outage that has not ended, as one node knows it.

use super::loss_causes::lost_text;
use super::{Entry, Kind, Millis, Phase, Precision, elapsed};
use crate::ids::Position;
use crate::views::one_line;
use minicbor::{Decode, Encode};

/// The largest uncertainty of a length that counts as exact, in milliseconds.
pub(super) const TOLERANCE_MS: u64 = 300;

/// Maximum length of a cause in bytes.
const CAUSE_BYTES_MAX: usize = 160;

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(super) struct Outage {
    #[n(0)]
    pub(super) kind: Kind,
    #[n(1)]
    cause: String,
    #[n(2)]
    pub(super) precision: Precision,
    /// The assignment under which the group was last up.
    #[n(3)]
    pub(super) assignment: Position,
    /// When the group was last known to be up.
    #[n(4)]
    pub(super) start: Millis,
    /// The lengths of the completed phases. A phase that recurs is added up.
    #[n(5)]
    completed: Vec<(Phase, u64)>,
    #[n(6)]
    phase: Phase,
    /// The resource that went down first. The outage lasts as long as it stays failed.
    #[n(7)]
    pub(super) resource: Option<String>,
    /// Whether the start was observed by the node that ran the group.
    #[n(8)]
    pub(super) is_first_hand: bool,
    /// Whether this node has seen the group down while it was assigned here.
    #[n(9)]
    pub(super) is_confirmed: bool,
    /// Whether this node has seen the group down while its replica was current.
    #[n(10)]
    pub(super) is_current: bool,
    /// The machines that were unreachable during a freeze.
    #[n(11)]
    pub(super) unreachable: Vec<String>,
    /// Whether the group was frozen although no lease is known to have expired. A monitor does that
    /// to clean up after a process has exited, so the report of a failure may follow.
    #[n(12)]
    pub(super) is_unexplained: bool,
    /// The other node from whose report the cause was inferred. Reports can overtake log entries,
    /// so the entry that ordered the stop may still arrive.
    #[n(13)]
    pub(super) inferred_from: Option<String>,
    /// Whether the outage began as a planned interruption.
    #[cbor(n(14), default)]
    is_escalated: bool,
    /// Whether an earlier part was dropped, because the group may have been up after it.
    #[cbor(n(15), default)]
    is_truncated: bool,
    /// The last assignment under which the group was seen down.
    #[n(16)]
    pub(super) seen_under: Option<Position>,
    /// The node whose loss is the cause.
    #[n(17)]
    lost_node: Option<String>,
}

impl Outage {
    pub(super) fn new(kind: Kind, cause: &str, assignment: Position, start: Millis) -> Self {
        let (phase, precision) = match kind {
            Kind::NodeLost => (Phase::Detect, Precision::Exact),
            Kind::Freeze => (Phase::Frozen, Precision::Exact),
            Kind::ClusterDown => (Phase::Wait, Precision::AtMost),
            Kind::Failure | Kind::Move | Kind::Restart | Kind::Start => {
                (Phase::Stop, Precision::Exact)
            }
        };
        Self {
            kind,
            cause: shorten(cause),
            precision,
            assignment,
            start,
            completed: Vec::new(),
            phase,
            resource: None,
            is_first_hand: false,
            is_confirmed: false,
            is_current: false,
            unreachable: Vec::new(),
            is_unexplained: false,
            inferred_from: None,
            is_escalated: false,
            is_truncated: false,
            seen_under: None,
            lost_node: None,
        }
    }

    /// Returns an outage that begins with the loss of `node`.
    pub(super) fn of_lost_node(node: &str, assignment: Position, start: Millis) -> Self {
        Self {
            lost_node: Some(node.to_owned()),
            ..Self::new(Kind::NodeLost, &lost_text(node), assignment, start)
        }
    }

    pub(super) const fn with_precision(mut self, precision: Precision) -> Self {
        self.precision = precision;
        self
    }

    /// Returns whether the group is frozen on this node because the lease has expired.
    pub(super) fn is_frozen_here(&self) -> bool {
        self.kind == Kind::Freeze
            && self.phase == Phase::Frozen
            && self.is_confirmed
            && !self.is_unexplained
    }

    /// Turns a planned interruption that has gone wrong into an unplanned one.
    pub(super) fn escalate(&mut self, kind: Kind, cause: &str) {
        if self.kind.is_planned() && self.kind != Kind::Start {
            let cause = format!("{}, then {cause}", self.cause);
            (self.kind, self.cause) = (kind, shorten(&cause));
            (self.inferred_from, self.is_escalated) = (None, true);
        }
    }

    /// Does the same if the loss of `node` is what has gone wrong.
    pub(super) fn escalate_to_loss(&mut self, node: &str) {
        let before = self.kind;
        self.escalate(Kind::NodeLost, &lost_text(node));
        if self.kind != before {
            self.lost_node = Some(node.to_owned());
        }
    }

    /// Adopts a failure that `other` has seen during the same planned interruption. The node that
    /// knows the start best is not the one on which the group then fails.
    pub(super) fn adopt_failure(&mut self, other: &Self) -> bool {
        let is_new = matches!(self.kind, Kind::Move | Kind::Restart)
            && (other.kind, other.is_escalated) == (Kind::Failure, true)
            && other.assignment == self.assignment;
        if is_new {
            (self.kind, self.cause) = (other.kind, other.cause.clone());
            (self.inferred_from, self.is_escalated) = (None, true);
        }
        is_new
    }

    /// Turns a planned interruption that no node was left to complete into a cluster outage.
    pub(super) fn blame_cluster(&mut self, cause: &str) {
        if matches!(self.kind, Kind::Move | Kind::Restart) {
            (self.kind, self.cause) = (Kind::ClusterDown, cause.to_owned());
        }
    }

    /// Makes the start of a stopped group worth recording.
    pub(super) fn count_start_as_move(&mut self) {
        if self.kind == Kind::Start {
            (self.kind, self.cause) = (Kind::Move, "started on another node".to_owned());
        }
    }

    /// Marks the outage's length as an upper bound, because the group may have been up for part of
    /// it.
    pub(super) fn mark_upper_bound(&mut self) {
        if self.precision == Precision::Exact {
            self.precision = Precision::AtMost;
        }
    }

    /// Allows for a start at any time after `up_at`. A lower bound holds as it is.
    pub(super) fn widen_to(&mut self, up_at: Millis) {
        if self.precision != Precision::AtLeast && up_at < self.start {
            (self.start, self.precision) = (up_at, Precision::AtMost);
        }
    }

    /// Allows for the group having been up at any time before `now`. It was certainly up at
    /// `up_at`.
    pub(super) fn doubt(&mut self, now: Millis, up_at: Option<Millis>) {
        self.mark_upper_bound();
        self.is_first_hand = false;
        let start = if self.precision == Precision::AtLeast {
            self.is_truncated = true;
            Some(now)
        } else {
            up_at
        };
        if let Some(start) = start.filter(|start| *start > self.start) {
            (self.start, self.completed) = (start, Vec::new());
        }
    }

    pub(super) fn is_starting(&self) -> bool {
        self.phase == Phase::Start
    }

    /// Counts the time until `now` towards the current phase.
    pub(super) fn extend(&mut self, now: Millis) {
        self.enter(self.phase, now);
    }

    /// Completes the current phase and begins another.
    pub(super) fn enter(&mut self, phase: Phase, now: Millis) {
        let lengths = self.completed.iter().map(|(_, ms)| *ms);
        let length = lengths.fold(elapsed(self.start, now), u64::saturating_sub);
        let ended = std::mem::replace(&mut self.phase, phase);
        match self.completed.iter_mut().find(|(one, _)| *one == ended) {
            Some((_, ms)) => *ms = ms.saturating_add(length),
            None if length > 0 => self.completed.push((ended, length)),
            None => {}
        }
        // A service that is asked to stop may keep serving until it exits.
        let is_slow_stop = |&(phase, ms): &(Phase, u64)| phase == Phase::Stop && ms > TOLERANCE_MS;
        if self.kind.is_planned() && self.completed.iter().any(is_slow_stop) {
            self.mark_upper_bound();
        }
    }

    /// Returns whether this account of a group's outage is better than `other`. Two starts that
    /// differ by at most `slack` refer to the same event.
    pub(super) fn supersedes(&self, other: &Self, slack: Millis) -> bool {
        let rank = |one: &Self| {
            let knows_start = !one.is_truncated
                && (one.precision != Precision::AtLeast || one.kind != Kind::ClusterDown);
            (one.assignment, one.is_first_hand, knows_start)
        };
        if rank(self) != rank(other) {
            return rank(self) > rank(other);
        }
        let later_by = self.start.saturating_sub(other.start);
        let explains = other.kind == Kind::ClusterDown && self.kind != Kind::ClusterDown
            || other.is_unexplained && !self.is_unexplained
            || self.unreachable.len() > other.unreachable.len();
        later_by > slack || explains && later_by >= -slack
    }

    /// Returns the entry for the outage up to `now`, which is `wall_ms` on the wall clock.
    pub(super) fn into_entry(mut self, now: Millis, wall_ms: u64, outcome: &str) -> Entry {
        self.extend(now);
        let unreachable = match &self.unreachable[..] {
            [] => String::new(),
            [one] => format!("; {one} was unreachable"),
            [most @ .., last] => format!("; {} and {last} were unreachable", most.join(", ")),
        };
        Entry {
            start_ms: wall_ms.saturating_sub(elapsed(self.start, now)),
            phases: self.completed,
            precision: self.precision,
            kind: self.kind,
            cause: shorten(&(self.cause + &unreachable)) + outcome,
            assignment: self.assignment,
            lost_node: self.lost_node,
        }
    }
}

pub(super) fn shorten(text: &str) -> String {
    one_line(&text[..text.floor_char_boundary(CAUSE_BYTES_MAX)])
}
