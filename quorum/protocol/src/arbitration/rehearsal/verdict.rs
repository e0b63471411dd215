//! A waiting node's verdict on its own takeover, from all its evidence.

use super::{ChangeEvidence, Failure, Outcome, Reason, Rehearsal, Step};
use crate::Instant;
use std::collections::BTreeMap;

/// Whether a waiting node's takeover would work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// A step has no recent result.
    Unknown,
    /// Every step that can be rehearsed has worked.
    Ready,
    /// This step would fail.
    WouldFail(Failure),
}

impl Verdict {
    /// Evaluates the arbiter's own commands, and the `transfers` if an owner needs any.
    #[must_use]
    pub fn of(now: Instant, changes: &ChangeEvidence, transfers: Option<&Rehearsal>) -> Self {
        let failure = changes.failure(now).or_else(|| transfers?.obstacle(now));
        if let Some(failure) = failure {
            return Self::WouldFail(failure);
        }
        let can_change = matches!(changes.outcome(now), Outcome::Proven { .. });
        if can_change && transfers.is_none_or(|it| has_working_path(it, now)) {
            Self::Ready
        } else {
            Self::Unknown
        }
    }
}

/// A step without a harmless stand-in counts as working, because no pass could ever prove it.
fn has_working_path(rehearsal: &Rehearsal, now: Instant) -> bool {
    let mut paths = BTreeMap::new();
    for finding in rehearsal.findings(now) {
        *paths.entry(finding.path).or_insert(true) &= match finding.outcome {
            Outcome::Proven { .. } => true,
            Outcome::Failed(_) | Outcome::Unproven(Reason::NoEvidence) => false,
            Outcome::Unproven(_) => finding.step != Step::ReadState,
        };
    }
    paths.into_values().any(|works| works)
}
