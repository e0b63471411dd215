//! Checks the reservations of a running group, and registers the paths that appear.
//!
//! The disk rejects writes on an unregistered path, and multipath does not retry them on another.

use super::run::{INSPECTION_INTERVAL, RECHECK_DELAY, Run};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::resource::internal::Disk;
use quorum_core::views::{Group, Views};
use quorum_resources::kinds::internal::{in_parallel, working_paths};
use std::collections::{BTreeMap, BTreeSet};

/// The state of these checks.
pub(super) struct Verification {
    due_at: Instant,
    /// The paths that worked when they were last listed, by WWID.
    paths: BTreeMap<String, BTreeSet<String>>,
    /// Describes a lost reservation.
    pub(super) fault: Option<String>,
}

impl Verification {
    pub(super) fn new() -> Self {
        Self {
            due_at: now() + INSPECTION_INTERVAL,
            paths: BTreeMap::new(),
            fault: None,
        }
    }

    /// Lists the working paths of `disk`, and returns whether one is new.
    pub(super) fn list_paths(&mut self, disk: &Disk) -> bool {
        let known = self.paths.entry(disk.wwid.clone()).or_default();
        let before = std::mem::replace(known, working_paths(disk));
        !known.is_subset(&before)
    }
}

impl Run {
    /// Opening a disk can raise a device event, so this must not follow each one.
    pub(super) fn verify_if_due(&mut self, views: &Views, group: &Group) {
        if group.held || self.holdings.is_legacy {
            return;
        }
        let (mut disks, mut has_new_path) = (Vec::new(), false);
        for (wwid, held) in &self.holdings.disks {
            if !held.sources.is_empty() && self.holdings.taken.contains(wwid) {
                has_new_path |= self.verification.list_paths(&held.disk);
                if !held.disk.is_in_sysfs || !self.verification.paths[wwid].is_empty() {
                    disks.push(&held.disk);
                }
            }
        }
        if !has_new_path && now() < self.verification.due_at {
            return;
        }
        let checks = in_parallel(&disks, |disk| self.fence(views, disk).check_and_repair());
        let lost = checks.into_iter().find_map(Result::err);
        // A new path may not have accepted commands yet.
        let delay = if has_new_path || lost.is_some() {
            RECHECK_DELAY
        } else {
            INSPECTION_INTERVAL
        };
        self.verification.due_at = now() + delay;
        self.verification.fault =
            lost.map(|why| format!("{why}: qctl group restart {}", group.name));
    }
}
