//! Decides when the result of a probe no longer counts.
//!
//! Invariants:
//! * a probe is overdue from the end of its limit until its next result, whatever the others do;
//! * the limit is also the grace for the first result;
//! * a suspension of the whole service counts only in part, because no probe could run meanwhile.

use super::Probe;
use crate::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most time that is counted between two polls.
const STEP_MAX: Duration = Duration::from_secs(3);

/// Identifies an entry of an [`EvidenceTable`]. It is never reused, so a thread that returns late
/// cannot vouch for its successor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EvidenceId(u64);

/// A probe, with what it inspects.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ProbeInstance {
    /// The probe.
    pub probe: Probe,
    /// The name of a group, resource, disk or peer. `None` stands for all that the probe covers.
    pub target: Option<String>,
}

/// The results that one node expects from its probes.
#[derive(Debug, Default)]
pub struct EvidenceTable {
    polled_at: Option<Instant>,
    /// The time that has been counted.
    elapsed: Duration,
    /// Each instance, with the value of `elapsed` at which it is overdue.
    entries: BTreeMap<EvidenceId, (ProbeInstance, Duration)>,
    issued: u64,
}

impl EvidenceTable {
    /// Begins to expect results from a probe.
    pub fn add(&mut self, instance: ProbeInstance) -> EvidenceId {
        self.issued += 1;
        let id = EvidenceId(self.issued);
        let due = self.elapsed + instance.probe.limit();
        self.entries.insert(id, (instance, due));
        id
    }

    /// Records a result. The limit for the next one begins after `pause`.
    pub fn renew(&mut self, id: EvidenceId, pause: Duration) {
        if let Some((instance, due)) = self.entries.get_mut(&id) {
            *due = pause.saturating_add(self.elapsed + instance.probe.limit());
        }
    }

    /// Makes a probe overdue at once, because it has found that it cannot get a result.
    pub fn expire(&mut self, id: EvidenceId) {
        if let Some((_, due)) = self.entries.get_mut(&id) {
            *due = Duration::ZERO;
        }
    }

    /// Expects no more results.
    pub fn remove(&mut self, id: EvidenceId) {
        self.entries.remove(&id);
    }

    /// Returns whether the probe is overdue.
    #[must_use]
    pub fn is_overdue(&self, id: EvidenceId) -> bool {
        let entry = self.entries.get(&id);
        entry.is_some_and(|(_, due)| *due <= self.elapsed)
    }

    /// Advances the time, and returns the probes that are overdue.
    pub fn poll(&mut self, now: Instant) -> BTreeSet<ProbeInstance> {
        let last = self.polled_at.replace(now).unwrap_or(now);
        self.elapsed += now.saturating_since(last).min(STEP_MAX);
        let overdue = self
            .entries
            .values()
            .filter(|(_, due)| *due <= self.elapsed);
        overdue.map(|(instance, _)| instance.clone()).collect()
    }
}
