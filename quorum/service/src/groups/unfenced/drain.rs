//! Runs the drain of one group's unfenced storage on its own thread.

use crate::base::{Context, Event, EventSender};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_arbiter::process::threads::lock;
use quorum_core::Instant;
use quorum_core::resource::DISCARD_FAILED;
use quorum_resources::unfenced::{DrainControl, Locations, Record, drain_storage};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

/// The time after which an unfinished drain is reported. It continues all the same.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The state that the node's thread and the drain's thread share.
#[derive(Default)]
pub(super) struct Progress {
    /// Whether nothing is left of the group's resources.
    pub(super) has_exited: bool,
    /// The storage whose writes must be discarded, once the drain has found the gate closed.
    pub(super) to_discard: Option<Record>,
    /// The groups without a gate that use the same mounts.
    pub(super) ungated_neighbours: Vec<String>,
    /// Whether the other groups on that storage have been terminated.
    pub(super) may_discard: bool,
    pub(super) is_done: bool,
    last_error: Option<String>,
}

pub(super) struct Drain {
    progress: Mutex<Progress>,
    pub(super) overdue_at: Instant,
    ungated_groups: Vec<(String, Locations)>,
    inbox: EventSender,
}

impl Drain {
    pub(super) fn start(cx: &Context, group: &str) -> std::io::Result<Arc<Self>> {
        let drain = Arc::new(Self {
            progress: Mutex::default(),
            overdue_at: now() + DRAIN_TIMEOUT,
            ungated_groups: super::locations::of_ungated_groups(cx),
            inbox: cx.inbox_tx.clone(),
        });
        let (this, run_dir, group) = (Arc::clone(&drain), cx.places.run.clone(), group.to_owned());
        threads::spawn("drain", move || {
            while let Err(why) = drain_storage(&run_dir, &group, this.as_ref()) {
                this.progress().last_error = Some(why.to_string());
                thread::sleep(RETRY_INTERVAL);
            }
            this.progress().is_done = true;
            let _ended = this.inbox.send(Event::StorageProgress);
        })?;
        Ok(drain)
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    /// Describes an overdue drain on `node`.
    pub(super) fn problem(&self, progress: &Progress, node: &str) -> Option<String> {
        if now() < self.overdue_at {
            return None;
        }
        let error = progress.last_error.as_ref();
        let error = error.map(|why| format!(" ({why})")).unwrap_or_default();
        Some(if progress.to_discard.is_some() {
            format!("{DISCARD_FAILED}{error}, so {node} stays cut off from it; reboot {node}")
        } else {
            format!("its writes to unfenced storage have not finished{error}")
        })
    }
}

impl DrainControl for Drain {
    fn has_exited(&self) -> bool {
        self.progress().has_exited
    }

    fn may_discard(&self, record: &Record) -> bool {
        let neighbours = self.ungated_groups.iter();
        let neighbours = neighbours.filter(|(_, paths)| record.shares_mount_with_paths(paths));
        let neighbours = neighbours.map(|(group, _)| group.clone()).collect();
        let mut progress = self.progress();
        progress.ungated_neighbours = neighbours;
        if progress.to_discard.replace(record.clone()).is_none() {
            let _ended = self.inbox.send(Event::StorageProgress);
        }
        progress.may_discard
    }
}
