//! Verifies that each voting disk refuses the members, which do not hold it.

use super::Finding;
use super::findings::Comparison;
use super::warnings::warning;
use crate::base::Context;
use crate::disks::Finder;
use crate::disks::hosting::votes::all_shared_disks;
use quorum_arbiter::disk::exclusion::{Exclusion, ReadProbe, WITNESS_ADVICE, probe_writes};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::arbitration::Mode;
use quorum_core::membership::Role;
use quorum_core::views::DiskPlace;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// Timeout for each command, and the pause between two admitted reads.
const STEP: Duration = Duration::from_secs(1);
/// Timeout for all probes, within the time that a node has for its reply.
const PROBES_TIMEOUT: Duration = Duration::from_millis(3500);

/// How a disk has treated a member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub(super) enum Treatment {
    Refused,
    Admitted,
    Unknown { why: String },
}

/// Returns the disks that must refuse this node now.
pub(super) fn disks_to_probe(cx: &Context) -> Vec<DiskPlace> {
    let views = cx.node.views();
    if !matches!(cx.node.role(now()), Role::Member { .. }) || !views.uses_disk(&cx.seat.own_name) {
        return Vec::new();
    }
    match &views.cluster.disks {
        Some(set) => set
            .all()
            .into_iter()
            .filter(|disk| set.is_voter(&disk.wwid))
            .cloned()
            .collect(),
        None => all_shared_disks(cx),
    }
}

/// Starts to probe each disk on a thread. The returned function waits for the results.
pub(super) fn start(
    disks: Vec<DiskPlace>,
    finder: &Finder,
) -> impl FnOnce() -> BTreeMap<String, Treatment> + use<> {
    let until = Instant::now() + PROBES_TIMEOUT;
    let running = Vec::from_iter(disks.into_iter().map(|place| {
        let (name, finder, (sender, result)) = (place.name.clone(), finder.clone(), channel());
        // Without a thread, the probe is reported as unfinished.
        drop(threads::spawn("exclusion", move || {
            drop(sender.send(probe(&finder, &place)));
        }));
        (name, result)
    }));
    move || {
        let results = running.into_iter().map(|(name, result)| {
            let treatment =
                match result.recv_timeout(until.saturating_duration_since(Instant::now())) {
                    Ok(Exclusion::Proven) => Treatment::Refused,
                    Ok(Exclusion::Disproven) => Treatment::Admitted,
                    Ok(Exclusion::Unproven(why)) => Treatment::Unknown { why },
                    Err(_) => Treatment::Unknown {
                        why: "the probe did not finish".to_owned(),
                    },
                };
            (name, treatment)
        });
        results.collect()
    }
}

fn probe(finder: &Finder, place: &DiskPlace) -> Exclusion {
    let seat = finder.seat_disk();
    match (finder.open(place), seat.mode) {
        (Ok(mut disk), Mode::Persistent) => probe_writes(&mut disk, seat.node, STEP),
        (Ok(disk), Mode::Spc2) => ReadProbe::new(disk).conclude(STEP, STEP),
        (Err(why), _) => Exclusion::Unproven(why),
    }
}

impl Comparison<'_> {
    /// Returns a finding for each probe that was not refused, and one that names the members that
    /// every disk has refused.
    pub(super) fn exclusion_findings(&self) -> Vec<Finding> {
        let (mut findings, mut refused) = (Vec::new(), Vec::new());
        for (node, reply) in &self.replies {
            let results = &reply.self_check.exclusion;
            if !results.is_empty() && results.values().all(|one| *one == Treatment::Refused) {
                refused.push(node.as_str());
            }
            let cure = self.rehearsed_cure(node, "shared-nexus");
            findings.extend(
                results
                    .iter()
                    .filter_map(|(disk, treatment)| treatment.finding(node, disk, cure.as_deref())),
            );
        }
        findings.extend((!refused.is_empty()).then(|| Finding {
            about: "disk".to_owned(),
            good: true,
            text: format!("the owner's reservation shuts out {}", refused.join(", ")),
            next: None,
        }));
        findings
    }
}

impl Treatment {
    /// `cure` is the rehearsal's advice, if it has found a shared nexus.
    fn finding(&self, node: &str, disk: &str, cure: Option<&str>) -> Option<Finding> {
        let first = cure.unwrap_or("check that the owner reaches that disk");
        match self {
            Self::Refused => None,
            Self::Admitted => Some(Finding {
                about: "disk".to_owned(),
                good: false,
                text: format!("the quorum disk {disk} does not refuse {node}, which is not the owner"),
                next: Some(format!("{first}. If that is already so, {WITNESS_ADVICE}")),
            }),
            Self::Unknown { why } => Some(warning(
                "disk",
                format!("it is not proven that the quorum disk {disk} refuses {node}: {why}"),
                "repeat the check, or test an unused disk of the same array: qctl disk check DISK --destructive --with HOST".to_owned(),
            )),
        }
    }
}
