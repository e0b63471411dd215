//! Times an arbiter's reservation changes, and decides when an owner makes one only to time it.
//!
//! Arrays store each change durably, so an idle owner makes one per [`CHANGE_INTERVAL`]. Only a
//! timeout that is not confirmed yet, or an operator's request, brings the next one forward.

use super::super::{CommandId, PathId};
use super::{Cause, FAILURES_TO_CONFIRM, INTERVAL, Outcome, Reason, Step};
use crate::Instant;
use crate::ids::Mode;
use scsi::reservation::{Answer, Uncertainty, Verb};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long an owner goes without a reservation change before it times one.
pub const CHANGE_INTERVAL: Duration = Duration::from_secs(300);

/// The shortest time between two such changes.
pub const CHANGE_GAP: Duration = Duration::from_secs(1);

/// What keeps an owner from timing a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Hindrance {
    Scsi2,
    OldWrites,
    MayClearAptpl,
}

/// What an arbiter knows about the time of a reservation change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeEvidence {
    bound: Duration,
    hindrance: Option<Hindrance>,
    measured_at: Option<Instant>,
    /// The time of the last change that succeeded.
    took: Option<Duration>,
    /// Number of changes that have timed out since.
    timeouts: u32,
}

impl ChangeEvidence {
    /// Returns the result for [`Step::Change`].
    #[must_use]
    pub fn outcome(&self, now: Instant) -> Outcome {
        let is_fresh = |at| now < at + CHANGE_INTERVAL * 2;
        match (self.hindrance, self.took) {
            (Some(Hindrance::Scsi2), _) => Outcome::Unproven(Reason::Scsi2),
            (Some(Hindrance::OldWrites), _) => Outcome::Unproven(Reason::OldWrites),
            (Some(Hindrance::MayClearAptpl), _) => Outcome::Unproven(Reason::MayClearAptpl),
            _ if !self.measured_at.is_some_and(is_fresh) => Outcome::Unproven(Reason::NoEvidence),
            _ if self.timeouts >= FAILURES_TO_CONFIRM => {
                Outcome::Failed(Cause::SlowChanges { bound: self.bound })
            }
            (None, Some(took)) => Outcome::Proven { took },
            (None, None) => Outcome::Unproven(Reason::NoEvidence),
        }
    }

    /// Returns when a change last succeeded or timed out.
    #[must_use]
    pub const fn measured_at(&self) -> Option<Instant> {
        self.measured_at
    }

    /// Returns whether the last change has timed out, but that does not count yet.
    #[must_use]
    pub const fn is_confirming(&self) -> bool {
        0 < self.timeouts && self.timeouts < FAILURES_TO_CONFIRM
    }
}

/// Follows the commands of one arbiter.
#[derive(Clone, Debug)]
pub(crate) struct ChangeTimer {
    evidence: ChangeEvidence,
    /// Whether an owner makes changes only to time them.
    rehearses: bool,
    paths: BTreeMap<PathId, PathActivity>,
    due_at: Instant,
    /// When the last such change was sent.
    rehearsed_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
struct PathActivity {
    /// The command in flight, and whether it is a change.
    outstanding: Option<(CommandId, bool)>,
    /// Whether the previous command succeeded. If not, a timeout may be the path's fault.
    has_responded: bool,
}

impl ChangeTimer {
    pub(crate) fn new(mode: Mode, bound: Duration, rehearses: bool) -> Self {
        Self {
            evidence: ChangeEvidence {
                bound,
                hindrance: (mode == Mode::Spc2).then_some(Hindrance::Scsi2),
                measured_at: None,
                took: None,
                timeouts: 0,
            },
            rehearses,
            paths: BTreeMap::new(),
            due_at: Instant::ZERO,
            rehearsed_at: None,
        }
    }

    pub(crate) const fn evidence(&self) -> ChangeEvidence {
        self.evidence
    }

    pub(crate) const fn set_hindrance(&mut self, hindrance: Option<Hindrance>) {
        self.evidence.hindrance = hindrance;
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.rehearses && now >= self.due_at
    }

    /// Makes a change due as soon as the rate allows.
    pub(crate) fn request(&mut self) {
        let earliest = self
            .rehearsed_at
            .map_or(Instant::ZERO, |at| at + CHANGE_GAP);
        self.due_at = self.due_at.min(earliest);
    }

    pub(crate) fn on_sent(&mut self, path: PathId, id: CommandId, verb: &Verb) {
        let is_change = Step::of(verb) == Some(Step::Change);
        self.paths.entry(path).or_default().outstanding = Some((id, is_change));
    }

    /// Records that the last command was sent only to time it. If its answer shows nothing, the
    /// next attempt follows after the ordinary interval of a rehearsal.
    pub(crate) fn on_rehearsal_sent(&mut self, now: Instant) {
        (self.rehearsed_at, self.due_at) = (Some(now), now + INTERVAL);
    }

    pub(crate) fn on_answer(
        &mut self,
        now: Instant,
        id: CommandId,
        sent_at: Instant,
        answer: &Answer,
    ) {
        let is_its = |path: &&mut PathActivity| path.outstanding.is_some_and(|(it, _)| it == id);
        let Some(path) = self.paths.values_mut().find(is_its) else {
            return;
        };
        let is_change = path.outstanding.take().is_some_and(|(_, is)| is);
        let is_done = matches!(answer, Answer::Done(_));
        let had_responded = std::mem::replace(&mut path.has_responded, is_done);
        let is_slow = had_responded && *answer == Answer::OutcomeUnknown(Uncertainty::TimedOut);
        if !is_change || !(is_done || is_slow) {
            return;
        }
        let evidence = &mut self.evidence;
        evidence.measured_at = Some(now);
        if is_done {
            (evidence.took, evidence.timeouts) = (Some(now.saturating_since(sent_at)), 0);
        } else {
            evidence.timeouts = evidence.timeouts.saturating_add(1);
        }
        self.due_at = if evidence.is_confirming() {
            now + CHANGE_GAP
        } else {
            now + CHANGE_INTERVAL
        };
    }
}
