//! Lets the threads of the service prove that their findings are current.
//!
//! A probe holds an [`Evidence`] for as long as a result is expected from it. The node's thread
//! polls the core's [`EvidenceTable`], so a probe that hangs, or never gets a thread, becomes
//! overdue without doing anything.

mod worker;

pub(crate) use worker::{ProbeThread, Worker};

use quorum_core::Instant;
use quorum_core::conditions::{EvidenceId, EvidenceTable, Probe, ProbeInstance};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A handle to this node's table. Its lock is never held during I/O.
#[derive(Clone, Default)]
pub(crate) struct Probes(Arc<Mutex<EvidenceTable>>);

impl Probes {
    /// Expects a result within the probe's limit.
    pub(crate) fn expect(&self, probe: Probe, target: Option<&str>) -> Evidence {
        let target = target.map(str::to_owned);
        let id = self.table().add(ProbeInstance { probe, target });
        Evidence {
            probes: self.clone(),
            id,
        }
    }

    /// Advances the time, and returns the probes that are overdue.
    pub(crate) fn poll(&self, now: Instant) -> BTreeSet<ProbeInstance> {
        self.table().poll(now)
    }

    fn table(&self) -> MutexGuard<'_, EvidenceTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One probe's entry in the table. Dropping it means that no further result is expected.
#[must_use]
pub(crate) struct Evidence {
    probes: Probes,
    id: EvidenceId,
}

impl Evidence {
    /// Records a result. The next one is due after `pause`.
    pub(crate) fn renew(&self, pause: Duration) {
        self.probes.table().renew(self.id, pause);
    }

    /// Records that the probe cannot get a result.
    pub(crate) fn expire(&self) {
        self.probes.table().expire(self.id);
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.probes.table().is_overdue(self.id)
    }
}

impl Drop for Evidence {
    fn drop(&mut self) {
        self.probes.table().remove(self.id);
    }
}
