//! Watches this node's paths to all recorded disks, and unblocks a teardown that waits for one.

use super::DiskEvent;
use super::shared::{Shared, SharedState};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::resource::StorageAccess;
use quorum_core::resource::internal::{Disk, Reach, lost_disk_wait, records};
use quorum_resources::kinds::internal::{fail_queued_writes, failed_maps, reachable_disks};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::{Builder, sleep};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// Interval between queries of the device mapper. multipathd checks no more often by default.
const MAP_INTERVAL: Duration = Duration::from_secs(5);

/// Starts the thread.
pub(super) fn watch(shared: Arc<Shared>) -> std::io::Result<()> {
    Builder::new()
        .name("data paths".into())
        .spawn(move || run(&shared))
        .map(drop)
}

fn run(shared: &Shared) {
    let mut lost_at: BTreeMap<String, Instant> = BTreeMap::new();
    let (mut failed, mut next_query, mut last_outcome) = (BTreeSet::new(), now(), Ok(()));
    while !shared.state().is_closed {
        if now() >= next_query {
            (failed, next_query) = (failed_maps(), now() + MAP_INTERVAL);
        }
        let (views, reachable) = (shared.views(), reachable_disks(&failed));
        let mut lost = BTreeMap::new();
        for record in records(&views) {
            let wwid = &record.disk.wwid;
            if record.disk.is_in_sysfs && !reachable.contains(wwid) {
                let since = *lost_at.entry(wwid.clone()).or_insert_with(now);
                let wait = views.groups.get(&record.group).map(lost_disk_wait);
                let is_overdue = now() >= since + wait.unwrap_or_default();
                lost.insert(
                    wwid.clone(),
                    if is_overdue {
                        Reach::Overdue
                    } else {
                        Reach::Lost
                    },
                );
            }
        }
        lost_at.retain(|wwid, _| lost.contains_key(wwid));
        let blocking = blocking_disks(&shared.state(), &lost);
        shared.send(DiskEvent::Paths(lost));
        let outcome = fail_queued_writes(&shared.store, &blocking);
        if let (Err(why), true) = (&outcome, outcome != last_outcome) {
            shared.send(DiskEvent::Warning(why.to_string()));
        }
        last_outcome = outcome;
        sleep(INTERVAL);
    }
}

/// Returns the disks whose queued writes are given up. A clean stop first waits for a path.
fn blocking_disks(state: &SharedState, lost: &BTreeMap<String, Reach>) -> Vec<Disk> {
    let mut disks = Vec::new();
    for (name, run) in &state.runs {
        let assignment = state
            .views
            .groups
            .get(name)
            .and_then(|one| one.assignment.as_ref());
        let is_stopping = assignment.is_some_and(|one| one.released);
        let is_over = matches!(run.access, StorageAccess::Ending | StorageAccess::Ended);
        for (wwid, held) in &run.holdings.disks {
            if lost
                .get(wwid)
                .is_some_and(|reach| is_over || is_stopping && *reach == Reach::Overdue)
            {
                disks.push(held.disk.clone());
            }
        }
    }
    disks
}
