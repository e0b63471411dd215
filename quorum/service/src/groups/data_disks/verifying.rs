//! Checks the reservations of a running group, and registers the paths that appear.
//!
//! The disk rejects writes on an unregistered path, and multipath does not retry them on another.
//! A path that is new or has changed its state is therefore tried each second until it is
//! registered, also during a hold.

use super::run::{INSPECTION_INTERVAL, RECHECK_DELAY, Run};
use crate::base::conditions::reported::data_path::Fault;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::data_disks::Policy;
use quorum_core::views::{Group, Views};
use quorum_resources::kinds::{FenceGap, PathFindings, Upkeep, connected_paths, in_parallel};
use scsi::disk::PathState;
use std::collections::{BTreeMap, BTreeSet};

/// The state of these checks.
pub(super) struct Verification {
    due_at: Instant,
    /// The paths of each disk, by WWID.
    disks: BTreeMap<String, Paths>,
    /// Describes a lost reservation.
    pub(super) fault: Option<String>,
    /// The known defects of each disk, by WWID.
    pub(super) gaps: BTreeMap<String, BTreeSet<FenceGap>>,
}

impl Verification {
    pub(super) fn new() -> Self {
        Self {
            due_at: now() + INSPECTION_INTERVAL,
            disks: BTreeMap::new(),
            fault: None,
            gaps: BTreeMap::new(),
        }
    }
}

/// What is known about the paths of one disk, by device node.
#[derive(Default)]
struct Paths {
    connected: BTreeMap<String, (Vec<PathState>, u64)>,
    /// The paths that are not known to be registered.
    pending: BTreeSet<String>,
    /// The first reason for which each has failed, and whether it has failed again. A single try
    /// may merely have met a path that was not ready yet.
    failed: BTreeMap<String, (String, bool)>,
}

impl Paths {
    fn on_listed(&mut self, connected: BTreeMap<String, (Vec<PathState>, u64)>) {
        let changed = connected
            .iter()
            .filter(|(name, state)| self.connected.get(*name) != Some(state));
        self.pending.extend(changed.map(|(name, _)| name.clone()));
        self.pending.retain(|name| connected.contains_key(name));
        self.failed.retain(|name, _| connected.contains_key(name));
        self.connected = connected;
    }

    fn on_checked(&mut self, found: PathFindings) {
        if found.is_complete {
            self.pending.clear();
            self.failed
                .retain(|name, _| matches!(found.unregistered.get(name), Some(Some(_))));
        }
        for (name, why) in found.unregistered {
            self.pending.insert(name.clone());
            if let Some(why) = why {
                let entry = self
                    .failed
                    .entry(name)
                    .and_modify(|(_, again)| *again = true);
                entry.or_insert((why, false));
            }
        }
    }

    /// Returns the paths that cannot write, with the reason.
    fn faults(&self) -> impl Iterator<Item = (&String, &String)> {
        let failed = self.failed.iter();
        failed.filter_map(|(name, (why, again))| again.then_some((name, why)))
    }
}

impl Run {
    /// Opening a disk can raise a device event, so this must not follow each one.
    pub(super) fn verify_if_due(&mut self, views: &Views, group: &Group) {
        if self.holdings.is_legacy {
            return;
        }
        let is_due = now() >= self.verification.due_at;
        let is_complete = is_due && !group.held;
        let (mut before, mut disks) = (std::mem::take(&mut self.verification.disks), Vec::new());
        for (wwid, held) in &self.holdings.disks {
            if held.sources.is_empty() || !self.holdings.taken.contains(wwid) {
                continue;
            }
            let mut paths = before.remove(wwid).unwrap_or_default();
            paths.on_listed(connected_paths(&held.disk));
            if is_due {
                paths.pending.extend(paths.connected.keys().cloned());
            }
            if !paths.pending.is_empty() || is_complete && !held.disk.is_in_sysfs {
                disks.push(&held.disk);
            }
            self.verification.disks.insert(wwid.clone(), paths);
        }
        let checks = in_parallel(&disks, |disk| {
            self.fence(views, disk).keep(if is_complete {
                Upkeep::Everything
            } else {
                Upkeep::Paths(&self.verification.disks[&disk.wwid].pending)
            })
        });
        let (verification, mut lost) = (&mut self.verification, None);
        for (disk, check) in disks.iter().zip(checks) {
            let paths = verification.disks.entry(disk.wwid.clone()).or_default();
            match check {
                Ok(mut found) => {
                    let gaps = verification.gaps.entry(disk.wwid.clone()).or_default();
                    gaps.extend(found.gap.take());
                    paths.on_checked(found);
                }
                Err(why) => {
                    paths.pending.clear();
                    lost.get_or_insert(format!("{why}: qctl group restart {}", group.name));
                }
            }
        }
        if lost.is_some() {
            verification.due_at = now() + RECHECK_DELAY;
        } else if is_due {
            verification.due_at = now() + INSPECTION_INTERVAL;
        }
        if !group.held && (is_due || lost.is_some()) {
            verification.fault = lost;
        }
        self.publish_path_faults();
    }

    /// Describes the first defect of the group's disks that the operator has not accepted.
    pub(super) fn unaccepted_gap(&self, views: &Views, group: &Group) -> Option<String> {
        let held = self.verification.gaps.iter();
        let held = held.filter(|(wwid, _)| self.holdings.taken.contains(*wwid));
        let mut gaps = held.flat_map(|(_, gaps)| gaps);
        let is_accepted = |gap: &FenceGap| {
            Policy::for_defect(views, group, gap.is_missing_aptpl) == Policy::Accept
        };
        gaps.find(|gap| !is_accepted(gap))
            .map(|gap| describe_gap(group, gap))
    }

    fn publish_path_faults(&self) {
        let group = &self.holdings.group;
        let faults = self.verification.disks.iter().flat_map(|(disk, paths)| {
            paths.faults().map(move |(path, why)| Fault {
                group: group.clone(),
                disk: disk.clone(),
                path: path.clone(),
                why: why.clone(),
            })
        });
        if let Some(run) = self.shared.state().runs.get_mut(group) {
            run.path_faults = faults.collect();
        }
    }
}

/// Describes a defect, with the next step.
pub(super) fn describe_gap(group: &Group, gap: &FenceGap) -> String {
    let (text, name) = (&gap.text, &group.name);
    if gap.is_missing_aptpl {
        format!(
            "{text}. Enable APTPL on the array, or accept that: qctl group set {name} accept_no_aptpl=yes"
        )
    } else {
        format!("{text}. Correct that on the array, then run: qctl group restart {name}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PathState::{Active, Standby};

    #[test]
    fn a_changed_path_is_tried_until_it_is_registered() {
        let mut paths = Paths::default();
        // The state, the instance, the result if a check is expected, and whether that is a fault.
        for (step, (state, instance, result, is_fault)) in [
            (Standby, 1, Some(Err(None)), false),
            (Standby, 1, Some(Err(None)), false),
            (Active, 1, Some(Err(Some("refused"))), false),
            (Active, 1, Some(Err(Some("refused"))), true),
            (Active, 1, Some(Ok(())), false),
            (Active, 1, None, false),
            (Active, 2, Some(Ok(())), false),
            (Standby, 2, Some(Ok(())), false),
        ]
        .into_iter()
        .enumerate()
        {
            paths.on_listed([("sda".to_owned(), (vec![state], instance))].into());
            // A disk that does not respond changes nothing.
            paths.on_checked(PathFindings::default());
            assert_eq!(paths.pending.is_empty(), result.is_none(), "{step}");
            let failure = result
                .and_then(Result::err)
                .map(|why| ("sda".to_owned(), why.map(str::to_owned)));
            paths.on_checked(PathFindings {
                gap: None,
                is_complete: true,
                unregistered: failure.into_iter().collect(),
            });
            assert_eq!(paths.faults().next().is_some(), is_fault, "{step}");
        }
    }
}
