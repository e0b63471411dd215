//! Shows other threads what an arbiter knows about the time of a reservation change.

use super::Arbiter;
use super::self_stop::SharedTerm;
use quorum_protocol::arbitration::rehearsal::ChangeEvidence;
use std::sync::{Arc, Mutex, PoisonError};

/// A view of one arbiter, which may outlive it.
#[derive(Clone, Debug)]
pub(crate) struct ChangeWatch {
    evidence: Arc<Mutex<ChangeEvidence>>,
    term: Arc<SharedTerm>,
}

impl ChangeWatch {
    pub(super) fn new(evidence: ChangeEvidence, term: Arc<SharedTerm>) -> Self {
        let evidence = Arc::new(Mutex::new(evidence));
        Self { evidence, term }
    }

    pub(crate) fn of(arbiter: &Arbiter) -> Self {
        arbiter.changes.clone()
    }

    pub(super) fn publish(&self, evidence: ChangeEvidence) {
        *self.evidence.lock().unwrap_or_else(PoisonError::into_inner) = evidence;
    }

    pub(crate) fn evidence(&self) -> ChangeEvidence {
        *self.evidence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the arbiter has ever held the disk.
    pub(crate) fn has_won(&self) -> bool {
        self.term.latest_ownership().is_some()
    }
}
