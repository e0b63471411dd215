//! Times an arbiter's reservation changes, and decides when an owner makes one only to time it.
//!
//! Arrays store each change durably, so an idle owner makes one per [`CHANGE_INTERVAL`]. Only a
//! failure that is not confirmed yet, or an operator's request, brings the next one forward.
//!
//! Invariants:
//! * After a timeout, no change is timed until that path responds or the interval has passed.
//! * Once a timed change has cost a round, none is timed until another change succeeds.

use super::super::{CommandId, Event, PathId};
use super::{Cause, FAILURES_TO_CONFIRM, Failure, INTERVAL, Outcome, RETRY_INTERVAL, Reason, Step};
use crate::Instant;
use crate::ids::Mode;
use scsi::reservation::{Answer, Refusal, Uncertainty, Verb};
use scsi::wire::sense::Sense;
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
    HiddenPaths,
}

/// How a change has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Miss {
    TimedOut,
    Refused(Option<Sense>),
}

/// What an arbiter knows about the time of a reservation change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeEvidence {
    bound: Duration,
    hindrance: Option<Hindrance>,
    measured_at: Option<Instant>,
    /// The time of the last change that succeeded.
    took: Option<Duration>,
    /// Number of changes that have failed since.
    misses: u32,
    last_miss: Miss,
    /// Whether a timed change has made a round fail since.
    has_cost_round: bool,
    outage: Option<Outage>,
}

/// The commands of any kind that have failed since the disk last executed one, on any path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Outage {
    since: Instant,
    /// The number of those commands, up to [`FAILURES_TO_CONFIRM`].
    failures: u32,
    /// The disk's last refusal, or `None` if it has not responded.
    sense: Option<Sense>,
}

impl ChangeEvidence {
    /// Returns the result for [`Step::Change`].
    #[must_use]
    pub fn outcome(&self, now: Instant) -> Outcome {
        let is_fresh = |at| now < at + CHANGE_INTERVAL * 2;
        let slow = Cause::SlowChanges { bound: self.bound };
        match (self.hindrance, self.took) {
            (Some(Hindrance::Scsi2), _) => Outcome::Unproven(Reason::Scsi2),
            (Some(Hindrance::OldWrites), _) => Outcome::Unproven(Reason::OldWrites),
            (Some(Hindrance::MayClearAptpl), _) => Outcome::Unproven(Reason::MayClearAptpl),
            (Some(Hindrance::HiddenPaths), _) => Outcome::Unproven(Reason::HiddenPaths),
            _ if self.has_cost_round => Outcome::Failed(slow),
            _ if !self.measured_at.is_some_and(is_fresh) => Outcome::Unproven(Reason::NoEvidence),
            _ if self.misses >= FAILURES_TO_CONFIRM => Outcome::Failed(match self.last_miss {
                Miss::TimedOut => slow,
                Miss::Refused(Some(sense)) => Cause::Refused(format!("REGISTER returns {sense}")),
                Miss::Refused(None) => Cause::Refused("REGISTER".to_owned()),
            }),
            (None, Some(took)) => Outcome::Proven { took },
            (None, None) => Outcome::Unproven(Reason::NoEvidence),
        }
    }

    /// Returns which of the arbiter's own commands would make a takeover fail. An outage counts
    /// once it has lasted as long as the passes that confirm any other failure.
    #[must_use]
    pub fn failure(&self, now: Instant) -> Option<Failure> {
        let is_confirmed = |it: &Outage| {
            it.failures == FAILURES_TO_CONFIRM
                && now >= it.since + RETRY_INTERVAL * (FAILURES_TO_CONFIRM - 1)
        };
        let (step, cause) = match (self.outage.filter(is_confirmed), self.outcome(now)) {
            (Some(outage), _) => (
                Step::ReadState,
                outage.sense.map_or_else(
                    || Cause::Unreachable("on any path".to_owned()),
                    |sense| Cause::Refused(sense.to_string()),
                ),
            ),
            (None, Outcome::Failed(cause)) => (Step::Change, cause),
            (None, Outcome::Proven { .. } | Outcome::Unproven(_)) => return None,
        };
        let path = None;
        Some(Failure { path, step, cause })
    }

    fn record_reach(&mut self, now: Instant, answer: &Answer) {
        let sense = match answer {
            Answer::Done(_) | Answer::Conflict { .. } => return self.outage = None,
            Answer::Attention(_) | Answer::Unsupported => return,
            Answer::Refused(Refusal::Sense(sense)) => Some(*sense),
            Answer::Refused(_) | Answer::OutcomeUnknown(_) | Answer::NotSent(_) => None,
        };
        let (since, before) = self.outage.map_or((now, 0), |it| (it.since, it.failures));
        self.outage = Some(Outage {
            since,
            failures: (before + 1).min(FAILURES_TO_CONFIRM),
            sense,
        });
    }

    /// Returns when a change last succeeded or failed.
    #[must_use]
    pub const fn measured_at(&self) -> Option<Instant> {
        self.measured_at
    }

    /// Returns whether the last change has failed, but that does not count yet.
    #[must_use]
    pub const fn is_confirming(&self) -> bool {
        0 < self.misses && self.misses < FAILURES_TO_CONFIRM && !self.has_cost_round
    }

    /// Returns whether the owner times no further change, because one has made a round fail.
    #[must_use]
    pub const fn has_cost_round(&self) -> bool {
        self.has_cost_round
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
    /// That change, until it is answered.
    timed: Option<CommandId>,
    /// The path on which it has timed out, until that path responds.
    stuck_on: Option<PathId>,
    /// Whether it has timed out, and no round has succeeded since.
    may_block_round: bool,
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
                misses: 0,
                last_miss: Miss::TimedOut,
                has_cost_round: false,
                outage: None,
            },
            rehearses,
            paths: BTreeMap::new(),
            due_at: Instant::ZERO,
            rehearsed_at: None,
            timed: None,
            stuck_on: None,
            may_block_round: false,
        }
    }

    pub(crate) const fn evidence(&self) -> ChangeEvidence {
        self.evidence
    }

    pub(crate) const fn set_hindrance(&mut self, hindrance: Option<Hindrance>) {
        self.evidence.hindrance = hindrance;
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        let is_recent = |at| now < at + CHANGE_INTERVAL;
        let is_stuck = self.stuck_on.is_some() && self.rehearsed_at.is_some_and(is_recent);
        self.rehearses && now >= self.due_at && !is_stuck && !self.evidence.has_cost_round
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
    pub(crate) fn on_rehearsal_sent(&mut self, now: Instant, id: CommandId) {
        (self.rehearsed_at, self.due_at) = (Some(now), now + INTERVAL);
        (self.timed, self.stuck_on) = (Some(id), None);
    }

    /// Blames a failed round on the timed change before it, if that has timed out. An array may
    /// answer no read while it stores a change.
    pub(crate) const fn on_event(&mut self, event: &Event) {
        if matches!(event, Event::RoundFailed { .. }) {
            self.evidence.has_cost_round |= self.may_block_round;
        } else if matches!(event, Event::Defended { .. }) {
            self.may_block_round = false;
        }
    }

    pub(crate) fn on_answer(
        &mut self,
        now: Instant,
        id: CommandId,
        sent_at: Instant,
        answer: &Answer,
    ) {
        self.evidence.record_reach(now, answer);
        let is_its = |path: &PathActivity| path.outstanding.is_some_and(|(it, _)| it == id);
        let Some((&path_id, path)) = self.paths.iter_mut().find(|(_, path)| is_its(path)) else {
            return;
        };
        let is_change = path.outstanding.take().is_some_and(|(_, is)| is);
        let is_timed = self.timed.take_if(|timed| *timed == id).is_some();
        let is_done = matches!(answer, Answer::Done(_));
        let had_responded = std::mem::replace(&mut path.has_responded, is_done);
        self.stuck_on.take_if(|stuck| is_done && *stuck == path_id);
        // A takeover has a fallback for some refusals, so only those of a timed change count.
        let miss = match answer {
            _ if !is_change => return,
            Answer::Done(_) => None,
            Answer::OutcomeUnknown(Uncertainty::TimedOut) if had_responded => Some(Miss::TimedOut),
            Answer::Refused(Refusal::Sense(sense)) if is_timed => Some(Miss::Refused(Some(*sense))),
            Answer::Refused(_) | Answer::Unsupported if is_timed => Some(Miss::Refused(None)),
            Answer::Conflict { .. }
            | Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::Unsupported
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_) => return,
        };
        if is_timed && miss == Some(Miss::TimedOut) {
            (self.stuck_on, self.may_block_round) = (Some(path_id), true);
        }
        let evidence = &mut self.evidence;
        evidence.measured_at = Some(now);
        if let Some(miss) = miss {
            (evidence.misses, evidence.last_miss) = (evidence.misses.saturating_add(1), miss);
        } else {
            (evidence.took, evidence.misses) = (Some(now.saturating_since(sent_at)), 0);
            (evidence.has_cost_round, self.may_block_round) = (false, false);
        }
        self.due_at = if evidence.is_confirming() {
            now + CHANGE_GAP
        } else {
            now + CHANGE_INTERVAL
        };
    }
}
