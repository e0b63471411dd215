//! Checks on a member that each voting disk responds, and rehearses its takeover.
//!
//! The core's [`Rehearsal`] decides when a pass is due and when a failure counts. A probe that hangs
//! becomes overdue, so the cluster is not healthy on old evidence. Nor is it healthy without any:
//! a member publishes the disks that it has proved under the present owner.

use crate::base::Context;
use crate::base::conditions::reported::takeover::Fault;
use crate::base::evidence::ProbeThread;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::Wait;
use crate::disks::hosting::votes::{rehearsed_disks, shared_set};
use crate::disks::standby::StandbySession;
use crate::disks::{Disks, ProbeError, name_in_set};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::arbitration::rehearsal::{Finding, INTERVAL, RETRY_INTERVAL, Rehearsal};
use quorum_core::conditions::{FaultTimer, Probe, Truth};
use quorum_core::disks::{Doubt, proves_takeover};
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_core::node::{Findings, Rehearsed};
use quorum_core::placement::Gap;
use quorum_core::verdict::REPORT_GAP_AFTER;
use quorum_core::views::DiskPlace;
use quorum_net::hosted::DiskName;
use std::collections::BTreeMap;
use std::time::Duration;

/// Approximate interval between probes of a disk, counted across all members so that the load does
/// not grow with the cluster.
const PROBE_PAUSE_PER_NODE: Duration = Duration::from_secs(2);
const PROBE_PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(500);

/// A new member, or the member of a new owner, first probes after this time plus a part of the
/// spread. The cluster is not healthy until it has.
const FIRST_PROBE_AFTER: Duration = Duration::from_millis(250);
const FIRST_PROBE_SPREAD: Duration = Duration::from_secs(4);

/// What this node's part of `cluster check` has found about the quorum disks.
pub(crate) struct CheckedDisks {
    /// Why a disk cannot be opened or read, by its recorded name.
    pub(crate) errors: BTreeMap<String, String>,
    pub(crate) has_failed_rehearsal: bool,
}

#[derive(Default)]
pub(super) struct StandbyProbes {
    /// The owner under which the probes began.
    owner: Option<NodeNumber>,
    /// The probes of the voting disks, by world-wide name.
    disks: BTreeMap<String, DiskProbe>,
}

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
        let owner = match role {
            Role::Member { owner } if cx.node.views().uses_disk(&cx.seat.own_name) => Some(owner),
            Role::Member { .. } | Role::Owner { .. } | Role::Orphan | Role::Seeking => None,
        };
        let places = owner.map(|_| rehearsed_disks(cx));
        let nodes = u32::try_from(cx.node.views().nodes.len()).unwrap_or(u32::MAX);
        let pause = PROBE_PAUSE_PER_NODE * nodes;
        let first_pause = FIRST_PROBE_AFTER + FIRST_PROBE_SPREAD * u32::from(cx.me.0) / 256;
        let (mut before, mut faults) = (std::mem::take(&mut self.disks), Vec::new());
        if std::mem::replace(&mut self.owner, owner) != owner {
            before.clear();
        }
        for place in places.unwrap_or_default() {
            let new = || DiskProbe::new(disks, now() + first_pause);
            let mut probe = before.remove(&place.wwid).unwrap_or_else(new);
            probe.collect(cx, disks, &place, pause);
            probe.start_if_due(cx, disks, &place, wait);
            wait.until(probe.failures.due_at());
            if probe.failures.is_reported(now()) {
                if probe.failures.is_failing() {
                    disks.on_probe_failed(cx, &probe.error);
                }
                let why = probe.error.text.clone();
                findings.gaps.insert(Gap::Disk(place.wwid.clone()), why);
            } else if let Some(doubt) = Doubt::of_member(&probe.rehearsal, now()) {
                doubt.add_to(findings, &place.wwid);
                let (name, times) = (name_in_set(cx, &place.wwid), &cx.times.arbitration);
                faults.push(Fault::new(&place.wwid, name, times, &doubt));
            }
            self.disks.insert(place.wwid, probe);
        }
        findings.rehearsed = self.rehearsed(cx);
        // Without an owner, the last faults stay, because they explain why the takeover fails.
        if matches!(role, Role::Member { .. } | Role::Owner { ordering: true }) {
            let faults = faults.into_iter().map(NodeFault::Takeover);
            cx.node_faults.set(Reporter::Takeovers, faults);
        }
    }

    /// Discards the evidence that a failed `cluster check` contradicts. That check logs in anew, so
    /// it finds what a kept session hides.
    pub(super) fn on_self_check(&mut self, cx: &Context, disks: &Disks, found: &CheckedDisks) {
        for place in rehearsed_disks(cx) {
            let error = found.errors.get(&place.name);
            let is_doubted = error.is_some() || found.has_failed_rehearsal;
            let Some(probe) = self.disks.get_mut(&place.wwid).filter(|_| is_doubted) else {
                continue;
            };
            let old = std::mem::replace(probe, DiskProbe::new(disks, now()));
            (probe.failures, probe.error) = (old.failures, old.error);
            // A fault that the rehearsal has already found stays reported.
            if Doubt::of_member(&old.rehearsal, now()).is_some() {
                probe.rehearsal = old.rehearsal;
            }
            // The probes of its host report a hosted disk that does not respond.
            if let Some(why) = error.filter(|_| DiskName::parse(&place.name).is_none()) {
                probe.failures.confirm(now());
                probe.error = why.clone().into();
            }
        }
    }

    fn rehearsed(&self, cx: &Context) -> Option<Rehearsed> {
        let (owner, set) = (self.owner?, shared_set(cx).unwrap_or_default());
        let proven = set
            .voters()
            .filter(|disk| match self.disks.get(&disk.wwid) {
                Some(probe) => probe.is_proven,
                // No member can probe a shared disk without a WWID under SCSI-2.
                None => DiskName::parse(&disk.name).is_none(),
            });
        let disks = proven.map(|disk| disk.wwid.clone()).collect();
        Some(Rehearsed { owner, disks })
    }
}

/// The disk's name on this host, and the findings of a pass if one was due.
type Probed = Result<(String, Option<Vec<Finding>>), ProbeError>;

/// The probe of one disk. It neither needs nor affects a reservation.
struct DiskProbe {
    /// When the next probe is due, or when the running one started.
    probe_at: Instant,
    thread: ProbeThread<(StandbySession, Probed)>,
    /// The session, which the thread has while it runs.
    session: StandbySession,
    rehearsal: Rehearsal,
    /// Whether a rehearsal has passed. A later fault is reported as such.
    is_proven: bool,
    failures: FaultTimer,
    /// The first error of the last run of failed probes.
    error: ProbeError,
}

impl DiskProbe {
    fn new(disks: &Disks, probe_at: Instant) -> Self {
        Self {
            probe_at,
            thread: ProbeThread::default(),
            session: StandbySession::default(),
            rehearsal: Rehearsal::new(disks.seat.mode),
            is_proven: false,
            failures: FaultTimer::new(REPORT_GAP_AFTER),
            error: ProbeError::default(),
        }
    }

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
                self.failures.observe(at, Truth::False);
                let set = cx.node.views().cluster.disks.as_ref();
                let is_held = set.is_none_or(|set| set.responds(&place.wwid));
                self.rehearsal.expect_holder(is_held, &cx.times.arbitration);
                pass.into_iter()
                    .for_each(|pass| self.rehearsal.record(at, pass));
                self.is_proven |= proves_takeover(&self.rehearsal, at);
            }
            // The probes of the hosts report that, and it would hide any earlier cause.
            Err(_) if is_hosted => self.rehearsal = Rehearsal::new(disks.seat.mode),
            Err(why) => {
                if !self.failures.is_failing() {
                    self.error = why;
                }
                self.failures.observe(self.probe_at, Truth::True);
            }
        }
        self.probe_at = at
            + if self.failures.is_suspect(at) {
                PROBE_PAUSE_AFTER_FAILURE
            } else if self.is_in_doubt() {
                RETRY_INTERVAL
            } else if !self.is_proven && self.rehearsal.failures(at).is_empty() {
                PROBE_PAUSE_AFTER_FAILURE
            } else if is_hosted && self.is_proven {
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
        // If only a lost path prevents the proof, each probe tries it again.
        let awaits_path = !self.is_proven && !self.is_in_doubt();
        let due_at = self.rehearsal.due_at();
        // A parked owner is a member, and its arbiter needs the unit attentions.
        let is_due = due_at.is_some_and(|due| due <= at || awaits_path) && !disks.holds_any();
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
}
