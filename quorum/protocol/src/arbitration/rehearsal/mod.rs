//! Decides whether a waiting node's takeover would work, from commands that change nothing.
//!
//! | step | stand-in | sent by |
//! |---|---|---|
//! | `ReadState` | the command itself | a waiting node, on each path |
//! | `Read` | READ, of growing length | the same |
//! | `Writable` | MODE SENSE | the same |
//! | `Write` | a transfer to the disk that is only compared or echoed | the same |
//! | `Nexus` | a write of no new data, which the disk must refuse | the same |
//! | `Change` | a challenge, or a REGISTER of the owner's key in place of itself | `changes` |
//! | `Barrier`, `Flush` | none | |
//!
//! Invariants:
//! * A failure counts only after [`FAILURES_TO_CONFIRM`] in a row, so a pause raises no alarm.
//! * A result expires, whether it is good or bad. Only a change that has cost the owner a round
//!   counts at once and stays, because timing another one could cost it the disk.
//! * No result keeps a node from contending.

mod changes;
mod outcome;
mod steps;
#[cfg(test)]
mod tests;
mod verdict;

pub use changes::{CHANGE_GAP, CHANGE_INTERVAL, ChangeEvidence};
pub(super) use changes::{ChangeTimer, Hindrance};
pub use outcome::{Cause, Failure, Finding, Outcome, Reason};
pub use steps::Step;
pub use verdict::Verdict;

use crate::Instant;
use crate::ids::Mode;
use crate::times::Times;
use std::collections::BTreeMap;
use std::time::Duration;

/// The interval between two passes over all paths.
pub const INTERVAL: Duration = Duration::from_secs(30);

/// The interval while a failure is not confirmed yet.
pub const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Number of consecutive failures of a step after which it counts as failed.
pub const FAILURES_TO_CONFIRM: u32 = 3;

/// The age at which a result expires.
pub const EVIDENCE_LIFETIME: Duration = Duration::from_secs(90);

/// The length of the first transfer in bytes. A log whose commands time out goes no lower.
pub const TRANSFER_BYTES_MIN: usize = 16 << 10;

/// The steps that a waiting node rehearses, in order. The test of the nexus carries data, so it
/// follows the steps that can explain a lost transfer.
const STAND_INS: [Step; 5] = [
    Step::ReadState,
    Step::Read,
    Step::Writable,
    Step::Write,
    Step::Nexus,
];

/// A waiting node's evidence for one disk.
#[derive(Clone, Debug)]
pub struct Rehearsal {
    mode: Mode,
    paths: BTreeMap<String, BTreeMap<Step, Evidence>>,
    passed_at: Option<Instant>,
    is_confirming: bool,
    /// How long the disk may lack a reservation, or `None` if no node is known to hold it.
    open_max: Option<Duration>,
}

#[derive(Clone, Debug, Default)]
struct Evidence {
    /// The last result that counts, and its time.
    accepted: Option<(Outcome, Instant)>,
    /// Number of consecutive failures.
    failures: u32,
    /// Since when each pass has missed the owner's reservation.
    open_since: Option<Instant>,
}

impl Rehearsal {
    /// Creates a rehearsal without any evidence.
    #[must_use]
    pub const fn new(mode: Mode) -> Self {
        Self {
            mode,
            paths: BTreeMap::new(),
            passed_at: None,
            is_confirming: false,
            open_max: None,
        }
    }

    /// Returns the steps of a pass. Each path takes them in order, up to its first failure. Under
    /// SCSI-2 there are none, because a command could also consume the attention of a reset.
    #[must_use]
    pub const fn stand_ins(&self) -> &'static [Step] {
        match self.mode {
            Mode::Persistent => &STAND_INS,
            Mode::Spc2 => &[],
        }
    }

    /// Returns the steps that no node rehearses.
    #[must_use]
    pub fn unrehearsed(mode: Mode) -> Vec<(Step, Reason)> {
        let reason = |step| match (mode, step) {
            (Mode::Spc2, _) => Some(Reason::Scsi2),
            (_, Step::Barrier) => Some(Reason::WouldDisturb),
            (_, Step::Flush) => Some(Reason::NeedsReservation),
            (
                _,
                Step::ReadState
                | Step::Nexus
                | Step::Read
                | Step::Writable
                | Step::Write
                | Step::Change,
            ) => None,
        };
        let all = Step::ALL.into_iter();
        all.filter_map(|step| Some((step, reason(step)?))).collect()
    }

    /// Returns when the next pass is due, if there is anything to send.
    #[must_use]
    pub fn due_at(&self) -> Option<Instant> {
        let interval = if self.is_confirming {
            RETRY_INTERVAL
        } else {
            INTERVAL
        };
        let at = self.passed_at.map_or(Instant::ZERO, |at| at + interval);
        (!self.stand_ins().is_empty()).then_some(at)
    }

    /// Returns whether the last pass had a failure that does not count yet.
    #[must_use]
    pub const fn is_confirming(&self) -> bool {
        self.is_confirming
    }

    /// Sets whether an owner is known to hold the disk. A missing reservation is then a failure,
    /// once that owner has had the time to notice the loss and to take the disk again.
    pub fn expect_holder(&mut self, is_held: bool, times: &Times) {
        self.open_max = is_held.then(|| times.self_stop + times.takeover_at_most(0));
    }

    /// Records a pass. A path that it does not name is forgotten, unless it names none.
    pub fn record(&mut self, now: Instant, pass: Vec<Finding>) {
        let is_named = |path: &String| pass.is_empty() || pass.iter().any(|one| one.path == *path);
        self.paths.retain(|path, _| is_named(path));
        (self.passed_at, self.is_confirming) = (Some(now), false);
        for mut finding in pass {
            let steps = self.paths.entry(finding.path).or_default();
            let evidence = steps.entry(finding.step).or_default();
            let is_open = finding.outcome == Outcome::Unproven(Reason::NotHeld);
            let open_max = self.open_max.filter(|_| is_open);
            let since = evidence.open_since.take().unwrap_or(now);
            if open_max.is_some() {
                evidence.open_since = Some(since);
                finding.outcome = Outcome::Failed(Cause::NoReservation);
            }
            let may_be_retaken = open_max.is_some_and(|max| now < since + max);
            evidence.failures = match finding.outcome {
                Outcome::Failed(_) => evidence.failures.saturating_add(1),
                Outcome::Proven { .. } | Outcome::Unproven(_) => 0,
            };
            if (1..FAILURES_TO_CONFIRM).contains(&evidence.failures) || may_be_retaken {
                self.is_confirming = true;
            } else {
                evidence.accepted = Some((finding.outcome, now));
            }
        }
    }

    /// Returns the current result of each step that has been tried on each path.
    #[must_use]
    pub fn findings(&self, now: Instant) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (path, steps) in &self.paths {
            findings.extend(steps.iter().map(|(step, evidence)| Finding {
                path: path.clone(),
                step: *step,
                outcome: match &evidence.accepted {
                    Some((outcome, at)) if now < *at + EVIDENCE_LIFETIME => outcome.clone(),
                    Some(_) | None => Outcome::Unproven(Reason::NoEvidence),
                },
            }));
        }
        findings
    }

    /// Returns each path's first failure. A port that is not ready is normal while another works.
    #[must_use]
    pub fn failures(&self, now: Instant) -> Vec<Failure> {
        let mut failures = Vec::new();
        for finding in self.findings(now) {
            if let Outcome::Failed(cause) = finding.outcome {
                let (path, step) = (Some(finding.path), finding.step);
                failures.push(Failure { path, step, cause });
            }
        }
        failures.dedup_by(|later, first| later.path == first.path);
        if failures.len() < self.paths.len() {
            failures.retain(|one| !matches!(one.cause, Cause::NotReady(_)));
        }
        failures
    }

    /// Returns why a takeover would fail. One working path is enough, but a challenger gives up if
    /// any of its nexuses has another node's key.
    #[must_use]
    pub fn obstacle(&self, now: Instant) -> Option<Failure> {
        let failures = self.failures(now);
        let has_no_path = failures.len() == self.paths.len();
        let is_shared = |one: &Failure| one.cause == Cause::SharedNexus;
        let decisive = failures.into_iter();
        decisive
            .filter(|one| has_no_path || is_shared(one))
            .max_by_key(|one| {
                (
                    is_shared(one),
                    !matches!(one.cause, Cause::NotReady(_)),
                    one.step,
                )
            })
    }
}
