//! Checks on a member that each voting disk responds, and rehearses its takeover.
//!
//! The core's [`Rehearsal`] decides when a pass is due and when a failure counts. A probe that hangs
//! becomes overdue, so the cluster is not healthy on old evidence.

use super::gaps::REPORT_FAILURE_AFTER;
use crate::base::Context;
use crate::base::conditions::reported::takeover::Fault;
use crate::base::evidence::ProbeThread;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::Wait;
use crate::disks::hosting::votes::rehearsed_disks;
use crate::disks::standby::StandbySession;
use crate::disks::{Disks, name_in_set};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::arbitration::rehearsal::{Finding, INTERVAL, RETRY_INTERVAL, Rehearsal};
use quorum_core::conditions::Probe;
use quorum_core::disks::Doubt;
use quorum_core::membership::Role;
use quorum_core::node::Findings;
use quorum_core::placement::Gap;
use quorum_core::views::DiskPlace;
use quorum_net::hosted::DiskName;
use std::collections::BTreeMap;
use std::time::Duration;

/// Approximate interval between probes of a disk, counted across all members so that the load does
/// not grow with the cluster.
const PROBE_PAUSE_PER_NODE: Duration = Duration::from_secs(2);
const PROBE_PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(500);

/// A new member, or the member of a new owner, first probes after this time plus a part of the
/// spread. Until then, `status` cannot know that it lacks a disk.
const FIRST_PROBE_AFTER: Duration = Duration::from_secs(6);
const FIRST_PROBE_SPREAD: Duration = Duration::from_secs(16);

/// The probes of the voting disks, by world-wide name.
#[derive(Default)]
pub(super) struct StandbyProbes(BTreeMap<String, DiskProbe>);

impl StandbyProbes {
    /// Starts the probes that are due, reports the failed rehearsals, and adds to `findings`.
    pub(super) fn poll(
        &mut self,
        cx: &mut Context,
        disks: &Disks,
        wait: &mut Wait<'_>,
        findings: &mut Findings,
    ) {
        let role = cx.node.role(now());
        let is_standby =
            matches!(role, Role::Member { .. }) && cx.node.views().uses_disk(&cx.seat.own_name);
        let places = is_standby.then(|| rehearsed_disks(cx));
        let nodes = u32::try_from(cx.node.views().nodes.len()).unwrap_or(u32::MAX);
        let pause = PROBE_PAUSE_PER_NODE * nodes;
        let first_pause = FIRST_PROBE_AFTER + FIRST_PROBE_SPREAD * u32::from(cx.me.0) / 256;
        let (mut before, mut faults) = (std::mem::take(&mut self.0), Vec::new());
        for place in places.unwrap_or_default() {
            let mut probe = before.remove(&place.wwid).unwrap_or_else(|| DiskProbe {
                probe_at: now() + pause.min(first_pause),
                thread: ProbeThread::default(),
                session: StandbySession::default(),
                rehearsal: Rehearsal::new(disks.seat.mode),
                failure: None,
            });
            probe.collect(cx, disks, &place, pause);
            probe.start_if_due(cx, disks, &place, wait);
            let failure = probe.lasting_failure(wait);
            if let Some(why) = failure {
                disks.on_probe_failed(cx, &why);
                findings.gaps.insert(Gap::Disk(place.wwid.clone()), why);
            } else if let Some(doubt) = Doubt::of_member(&probe.rehearsal, now()) {
                doubt.add_to(findings, &place.wwid);
                let (name, times) = (name_in_set(cx, &place.wwid), &cx.times.arbitration);
                faults.push(Fault::new(&place.wwid, name, times, &doubt));
            }
            self.0.insert(place.wwid, probe);
        }
        // Without an owner, the last faults stay, because they explain why the takeover fails.
        if matches!(role, Role::Member { .. } | Role::Owner { ordering: true }) {
            let faults = faults.into_iter().map(NodeFault::Takeover);
            cx.node_faults.set(Reporter::Takeovers, faults);
        }
    }
}

/// The disk's name on this host, and the findings of a pass if one was due.
type Probed = Result<(String, Option<Vec<Finding>>), String>;

/// The probe of one disk. It neither needs nor affects a reservation.
struct DiskProbe {
    /// When the next probe is due, or when the running one started.
    probe_at: Instant,
    thread: ProbeThread<(StandbySession, Probed)>,
    /// The session, which the thread has while it runs.
    session: StandbySession,
    rehearsal: Rehearsal,
    /// When the current run of failed probes began, and its first error.
    failure: Option<(Instant, String)>,
}

impl DiskProbe {
    fn collect(&mut self, cx: &Context, disks: &Disks, place: &DiskPlace, pause: Duration) {
        let Some((session, result)) = self.thread.take_result() else {
            return;
        };
        let (at, is_hosted) = (now(), DiskName::parse(&place.name).is_some());
        self.session = session;
        match result {
            Ok((name, pass)) => {
                if !is_hosted {
                    disks.on_probe_passed(cx, &name, &place.wwid);
                }
                self.failure = None;
                let set = cx.node.views().cluster.disks.as_ref();
                let is_held = set.is_none_or(|set| set.responds(&place.wwid));
                self.rehearsal.expect_holder(is_held, &cx.times.arbitration);
                pass.into_iter()
                    .for_each(|pass| self.rehearsal.record(at, pass));
            }
            // The probes of the hosts report that, and it would hide any earlier cause.
            Err(_) if is_hosted => self.rehearsal = Rehearsal::new(disks.seat.mode),
            Err(why) => drop(self.failure.get_or_insert((self.probe_at, why))),
        }
        self.probe_at = at
            + if self.failure.is_some() {
                PROBE_PAUSE_AFTER_FAILURE
            } else if self.is_in_doubt() {
                RETRY_INTERVAL
            } else if is_hosted {
                pause.max(INTERVAL)
            } else {
                pause
            };
    }

    fn start_if_due(
        &mut self,
        cx: &Context,
        disks: &Disks,
        place: &DiskPlace,
        wait: &mut Wait<'_>,
    ) {
        if self.thread.is_running() || !wait.has_roughly_passed(self.probe_at) {
            return;
        }
        let (at, steps) = (now(), self.rehearsal.stand_ins());
        // A parked owner is a member, and its arbiter needs the unit attentions.
        let is_due = self.rehearsal.due_at().is_some_and(|due| due <= at) && !disks.holds_any();
        let (finder, probed) = (disks.finder(cx), place.clone());
        let mut session = std::mem::take(&mut self.session);
        let check = move || {
            let result = session.check(&finder, &probed).and_then(|name| {
                let pass = is_due.then(|| session.rehearse((&finder, &probed), &name, steps));
                Ok((name, pass.transpose()?))
            });
            (session, result)
        };
        let target = Some(place.wwid.as_str());
        self.thread
            .begin(&cx.probes, wait, Probe::QuorumDisk, target, check);
        self.probe_at = at;
        wait.until((!self.thread.is_running()).then(|| at + PROBE_PAUSE_AFTER_FAILURE));
    }

    /// Returns whether the next pass must not wait for the pause of a large cluster.
    fn is_in_doubt(&self) -> bool {
        self.rehearsal.is_confirming() || Doubt::of_member(&self.rehearsal, now()).is_some()
    }

    fn lasting_failure(&self, wait: &mut Wait<'_>) -> Option<String> {
        let (since, why) = self.failure.clone()?;
        wait.has_passed(since + REPORT_FAILURE_AFTER).then_some(why)
    }
}
