//! Proves this host's own SCSI-2 reservation from its second nexus.
//!
//! A contender may reserve only after its challenge wait, so the proof has to follow the arbiter's
//! own RESERVE. Until the probe is refused, the arbiter gets "outcome unknown" in place of GOOD,
//! and therefore waits and reserves again. Once the disk is disproven, it gets "unsupported".

use super::{ADMISSIONS_MAX, Exclusion, ReadProbe};
use crate::process::threads;
use crate::setup::OPEN_TIMEOUT;
use scsi::disk::Disk;
use scsi::reservation::{Answer, Capabilities, Exchange, Uncertainty, Verb};
use scsi::reservations::{Companion, Reservations};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Number of failed probes after which the second nexus is given up.
const FAILURES_MAX: u32 = 3;

/// The verdict of [`prove_while_reserving`], which is set before any RESERVE succeeds.
pub type PendingProof = Arc<OnceLock<Exclusion>>;

type Warn = Box<dyn FnOnce(&str) + Send>;

/// Makes RESERVE on the first path of `disk` succeed only if `second` is then refused. If `second`
/// stops working, `warn` gets the reason on another thread, and RESERVE is trusted.
pub fn prove_while_reserving(
    disk: &mut Disk,
    second: Disk,
    warn: impl FnOnce(&str) + Send + 'static,
) -> PendingProof {
    let mut probe = ReadProbe::new(second);
    // Another node's reservation is as good a proof, and keeps the probe out of the hand-over.
    if probe.is_refused(OPEN_TIMEOUT) {
        return Arc::new(Exclusion::Proven.into());
    }
    let (verdict, mut path) = (PendingProof::default(), disk.paths.remove(0));
    path.reservations = Box::new(ProvingPath {
        inner: path.reservations,
        pending: Some((probe, Box::new(warn))),
        failures: 0,
        verdict: Arc::clone(&verdict),
    });
    disk.paths.insert(0, path);
    verdict
}

/// Reserves a disk for which no node contends, probes it through `second`, and releases it.
#[must_use]
pub fn prove_on_unused_disk(mut disk: Disk, second: Disk) -> Exclusion {
    let verdict = prove_while_reserving(&mut disk, second, |_| ());
    let mut send = |verb| {
        disk.paths[0]
            .reservations
            .perform(&verb, OPEN_TIMEOUT)
            .answer
    };
    let mut answer = send(Verb::TestUnitReady);
    for _ in 0..ADMISSIONS_MAX + FAILURES_MAX {
        if verdict.get().is_none() {
            answer = send(Verb::Spc2Reserve);
        }
    }
    // If this fails, the end of the session or the first challenge ends the reservation.
    let _released = send(Verb::Spc2Release);
    verdict
        .get()
        .cloned()
        .unwrap_or_else(|| Exclusion::Unproven(format!("RESERVE: {answer}")))
}

struct ProvingPath {
    inner: Box<dyn Reservations>,
    pending: Option<(ReadProbe, Warn)>,
    failures: u32,
    verdict: PendingProof,
}

impl ProvingPath {
    fn probe(&mut self, has_reserved: bool, timeout: Duration) -> Option<Exclusion> {
        let (probe, _) = self.pending.as_mut()?;
        if !has_reserved {
            return probe.is_refused(timeout).then_some(Exclusion::Proven);
        }
        let verdict = probe.probe(timeout)?;
        let has_failed = matches!(verdict, Exclusion::Unproven(_));
        self.failures += u32::from(has_failed);
        (!has_failed || self.failures >= FAILURES_MAX).then_some(verdict)
    }

    fn finish(&mut self, verdict: Exclusion) {
        let (pending, verdict) = (
            self.pending.take(),
            self.verdict.get_or_init(|| verdict).clone(),
        );
        // Neither the warning nor the logout may delay the arbiter.
        drop(threads::spawn("second-nexus", move || {
            if let (Some((_probe, warn)), Exclusion::Unproven(why)) = (pending, verdict) {
                warn(&why);
            }
        }));
    }
}

impl Reservations for ProvingPath {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        let began = Instant::now();
        let mut exchange = self.inner.perform(verb, bound);
        let has_reserved = *verb == Verb::Spc2Reserve && matches!(exchange.answer, Answer::Done(_));
        if (has_reserved || matches!(exchange.answer, Answer::Conflict { .. }))
            && let Some(verdict) = self.probe(has_reserved, bound.saturating_sub(began.elapsed()))
        {
            self.finish(verdict);
        }
        match self.verdict.get() {
            None if has_reserved => {
                let why = "the disk did not refuse a second initiator".to_owned();
                exchange.answer = Answer::OutcomeUnknown(Uncertainty::Transport(why));
            }
            Some(Exclusion::Disproven) if has_reserved => exchange.answer = Answer::Unsupported,
            Some(_) | None => {}
        }
        exchange
    }

    fn accompany(&mut self, with: Companion) {
        self.inner.accompany(with);
    }
}
