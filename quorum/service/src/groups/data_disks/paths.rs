//! Watches this node's paths to all recorded disks, and unblocks a teardown that waits for one.

use super::DiskEvent;
use super::shared::{Shared, SharedState};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::data_disks::{Disk, Reach, lost_disk_wait, records};
use quorum_core::resource::StorageAccess;
use quorum_resources::kinds::{PathTable, Trouble, device_events, fail_queued_writes, failed_maps};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::{Builder, sleep};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// Longest time for which the list of paths is trusted without a device event.
const TABLE_INTERVAL: Duration = Duration::from_secs(30);

/// How long a round waits for `dmsetup`, before it continues with the previous result.
const QUERY_WAIT: Duration = Duration::from_secs(3);

/// The list of paths. `dmsetup` runs on another thread, so that sysfs is read even while it hangs.
#[derive(Default)]
struct Paths {
    table: PathTable,
    failed_maps: BTreeSet<String>,
    query: Option<Receiver<Result<BTreeSet<String>, Trouble>>>,
    /// The device events when the last query began.
    events: Option<Vec<u8>>,
    valid_until: Instant,
}

impl Paths {
    /// Reads the list again if it is outdated. Returns whether `dmsetup` has confirmed it.
    fn refresh(&mut self) -> bool {
        let events = device_events();
        if events == self.events && now() < self.valid_until {
            return true;
        }
        self.valid_until = Instant::ZERO;
        let query = self.query.take().unwrap_or_else(|| {
            self.events = events;
            let (sender, result) = channel();
            let thread = Builder::new().name("failed maps".into());
            let _disconnects_on_failure = thread.spawn(move || drop(sender.send(failed_maps())));
            result
        });
        match query.recv_timeout(QUERY_WAIT) {
            Ok(Ok(maps)) => (self.failed_maps, self.valid_until) = (maps, now() + TABLE_INTERVAL),
            Err(RecvTimeoutError::Timeout) => self.query = Some(query),
            Ok(Err(_)) | Err(RecvTimeoutError::Disconnected) => {}
        }
        self.table = PathTable::read(&self.failed_maps);
        now() < self.valid_until
    }
}

/// Starts the thread.
pub(super) fn watch(shared: Arc<Shared>) -> std::io::Result<()> {
    Builder::new()
        .name("data paths".into())
        .spawn(move || run(&shared))
        .map(drop)
}

fn run(shared: &Shared) {
    let mut lost_at: BTreeMap<String, Instant> = BTreeMap::new();
    let mut paths = Paths::default();
    let mut last_outcome = Ok(());
    while !shared.state().is_closed {
        let views = shared.views();
        if paths.refresh() {
            shared.state().paths_awaited = None;
        }
        let (mut lost, time) = (BTreeMap::new(), now());
        for record in records(&views) {
            let wwid = &record.disk.wwid;
            if record.disk.is_in_sysfs && !paths.table.reaches(wwid) {
                let since = *lost_at.entry(wwid.clone()).or_insert(time);
                let wait = views.groups.get(&record.group).map(lost_disk_wait);
                let is_overdue = time >= since + wait.unwrap_or_default();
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
