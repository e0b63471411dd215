//! Finds this node's faults in using the quorum disks: lost paths, an unwritable or damaged log,
//! a disk or reservation changes that are too slow, and a reservation that does not exclude it.

mod changes;
mod exclusion;
mod known_paths;
mod monitor;
mod speed;
mod verdict;

pub(crate) use speed::DiskSpeed;

use crate::base::Context;
use crate::base::conditions::reported::quorum_disk::{Fault, Symptom};
use crate::base::conditions::reported::{log_damage, slow_disk};
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Topics, Wait};
use crate::disks::Disks;
use crate::disks::hosting::votes::all_shared_disks;
use changes::ChangeTimes;
use monitor::PathMonitor;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::conditions::Probe;
use quorum_core::membership::Role;
use quorum_core::node::Findings;
use scsi::disk::Attentions;
use speed::SpeedProbes;
use std::collections::BTreeMap;
use std::time::Duration;

/// Shortest interval between two runs.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// Interval between two checks for the faults that count only after they have lasted.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long the owner may take to register a path, in addition to a few defence rounds.
const REGISTRATION_WAIT: Duration = Duration::from_secs(4);

/// This node's probes.
#[derive(Default)]
pub(crate) struct DiskHealth {
    next_check: Instant,
    /// The monitors of the shared disks, by world-wide name.
    monitors: BTreeMap<String, PathMonitor>,
    speed: SpeedProbes,
    changes: ChangeTimes,
}

impl Part for DiskHealth {
    type Uses<'a> = &'a Disks;

    /// Reports the current faults.
    fn handle(&mut self, cx: &mut Context, disks: Self::Uses<'_>, wait: &mut Wait<'_>) {
        wait.is_due(&mut self.next_check, CHECK_INTERVAL);
        wait.on(Topics::DISKS | Topics::DATABASE | Topics::STANDING);
        wait.at_most_every(RUN_INTERVAL_MIN);
        let damage = damaged_logs(cx, disks);
        let slow = self.speed.poll(cx, disks, wait);
        let is_too_slow = slow.iter().any(slow_disk::Fault::is_too_slow);
        // A refused claim and a slow disk also cause failed writes, whose advice would mislead.
        let is_refused = damage.iter().any(log_damage::Fault::blocks_takeover);
        let unwritable = log_fault(cx).filter(|_| !is_refused && !is_too_slow);
        let faults = unwritable
            .into_iter()
            .chain(self.path_faults(cx, disks, wait));
        let faults = faults.chain(unregistered_paths(disks));
        let damage = damage.into_iter().map(NodeFault::LogDamage);
        let changes = self.changes.poll(cx, disks).into_iter();
        let changes = changes.filter(|_| !is_too_slow).map(NodeFault::Takeover);
        let slow = slow.into_iter().map(NodeFault::SlowDisk).chain(changes);
        cx.node_faults.set(
            Reporter::QuorumDisks,
            damage.chain(slow).chain(faults.map(NodeFault::QuorumDisk)),
        );
    }
}

impl DiskHealth {
    /// Returns how fast a majority of the voting disks responds to this node.
    pub(crate) fn speed(&self, cx: &Context) -> DiskSpeed {
        self.speed.of_majority(cx)
    }

    /// Adds the disks whose reservation changes are too slow for a takeover.
    pub(crate) fn add_findings(&self, findings: &mut Findings) {
        self.changes.add_findings(findings);
    }

    fn path_faults(&mut self, cx: &Context, disks: &Disks, wait: &mut Wait<'_>) -> Vec<Fault> {
        let mut before = std::mem::take(&mut self.monitors);
        if !cx.node.views().uses_disk(&cx.seat.own_name) || cx.node.has_left() {
            return Vec::new();
        }
        // SCSI-2 arbitration must see every reset, and a member can begin to contend at any time.
        let attentions = match cx.node.role(now()) {
            _ if cx.seat.mode() != Some(Mode::Persistent) => Attentions::Keep,
            Role::Member { .. } => Attentions::MayClear,
            Role::Owner { .. } | Role::Orphan | Role::Seeking => Attentions::KeepOnUsablePaths,
        };
        let is_shut_out = cx.seat.mode() == Some(Mode::Spc2)
            && matches!(cx.node.role(now()), Role::Member { .. });
        let set = cx.node.views().cluster.disks.as_ref();
        let mut faults = Vec::new();
        for place in all_shared_disks(cx) {
            let mut monitor = before.remove(&place.wwid).unwrap_or_else(|| {
                PathMonitor::start(cx.probes.expect(Probe::QuorumPaths, Some(&place.wwid)))
            });
            let expects_refusal = is_shut_out && set.is_none_or(|set| set.is_voter(&place.wwid));
            let (patience, is_proved) = (
                cx.times.arbitration.self_stop,
                is_proved(disks, &place.wwid),
            );
            let symptoms = monitor.poll(wait, patience, is_proved, || {
                (disks.finder(cx), place.clone(), attentions, expects_refusal)
            });
            faults.extend(symptoms.into_iter().map(|symptom| Fault {
                disk: Some(place.wwid.clone()),
                symptom,
            }));
            self.monitors.insert(place.wwid, monitor);
        }
        faults
    }
}

/// Returns whether this node has a current proof that it owns the disk.
fn is_proved(disks: &Disks, wwid: &str) -> bool {
    disks.slots.values().any(|slot| {
        let ownership = slot.ownership.as_ref();
        ownership.is_some_and(|one| now() < one.proved_until())
            && slot.contender.wwid().as_deref() == Some(wwid)
    })
}

fn unregistered_paths(disks: &Disks) -> impl Iterator<Item = Fault> {
    let patience = REGISTRATION_WAIT + disks.seat.times.defend_interval * 4;
    disks.slots.values().flat_map(move |slot| {
        let paths = slot.contender.unwritable_paths(patience).into_iter();
        paths.map(|path| Fault {
            disk: slot.contender.wwid(),
            symptom: Symptom::PathLost {
                path,
                why: "it responds, but is not registered and cannot write".to_owned(),
            },
        })
    })
}

fn damaged_logs(cx: &Context, disks: &Disks) -> Vec<log_damage::Fault> {
    let orders = cx.node.role(now()) == Role::Owner { ordering: true };
    let set = cx.node.views().cluster.disks.as_ref();
    let faults = disks.custody.log_faults(&cx.node, now()).into_iter();
    Vec::from_iter(faults.map(|(wwid, fault)| {
        let name = wwid.as_deref().map_or(cx.seat.disk.as_str(), |wwid| {
            let place = set.and_then(|set| set.place(wwid));
            place.map_or(wwid, |place| place.short_name())
        });
        log_damage::Fault::new(wwid.clone(), name.to_owned(), fault, orders)
    }))
}

fn log_fault(cx: &Context) -> Option<Fault> {
    let failure = quorum_core::wire::to_bytes(cx.node.write_failure()?);
    Some(Fault {
        disk: None,
        symptom: Symptom::CannotWrite { failure },
    })
}
