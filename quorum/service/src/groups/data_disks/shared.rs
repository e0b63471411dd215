//! What the node's thread shares with the threads that work on disks.

use super::DiskEvent;
use crate::base::EventSender;
use crate::base::conditions::reported::data_path;
use crate::base::evidence::Evidence;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::data_disks::Holdings;
use quorum_core::resource::{State, StorageAccess};
use quorum_core::views::Views;
use quorum_resources::kinds::Store;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub(super) struct Shared {
    pub(super) cluster: String,
    pub(super) node: String,
    pub(super) store: Store,
    inbox: EventSender<DiskEvent>,
    state: Mutex<SharedState>,
    changed: Condvar,
}

/// The lock on this is never held during I/O.
pub(super) struct SharedState {
    pub(super) views: Arc<Views>,
    pub(super) lease_end: Instant,
    pub(super) runs: BTreeMap<String, RunState>,
    /// The WWIDs of the disks that this node is releasing. They are not taken meanwhile.
    pub(super) releasing: BTreeSet<String>,
    /// The expected result of the next complete check of the paths.
    pub(super) paths_awaited: Option<Evidence>,
    /// Whether the service has stopped.
    pub(super) is_closed: bool,
}

pub(super) struct RunState {
    pub(super) holdings: Holdings,
    pub(super) access: StorageAccess,
    pub(super) resources: BTreeMap<String, State>,
    /// The expected result of the next step of the run's thread.
    pub(super) awaited: Option<Evidence>,
    pub(super) teardown_error: Option<String>,
    pub(super) path_faults: Vec<data_path::Fault>,
}

impl SharedState {
    pub(super) fn access(&self, group: &str) -> StorageAccess {
        let access = self
            .runs
            .get(group)
            .map_or(StorageAccess::Ended, |run| run.access);
        // The node's thread may be stalled.
        if access == StorageAccess::Granted && (self.is_closed || now() >= self.lease_end) {
            return StorageAccess::Suspended;
        }
        access
    }
}

impl Shared {
    pub(super) fn new(cluster: &str, node: &str, inbox: EventSender<DiskEvent>) -> Self {
        Self {
            cluster: cluster.to_owned(),
            node: node.to_owned(),
            store: Store::of(cluster),
            inbox,
            state: Mutex::new(SharedState {
                views: Arc::default(),
                lease_end: Instant::ZERO,
                runs: BTreeMap::new(),
                releasing: BTreeSet::new(),
                paths_awaited: None,
                is_closed: false,
            }),
            changed: Condvar::new(),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, SharedState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn views(&self) -> Arc<Views> {
        Arc::clone(&self.state().views)
    }

    pub(super) fn publish(&self, views: &Views) {
        self.state().views = Arc::new(views.clone());
        self.changed.notify_all();
    }

    /// Returns whether anything differs from the last call for this group.
    pub(super) fn set_rights(
        &self,
        group: &str,
        access: StorageAccess,
        resources: BTreeMap<String, State>,
    ) -> bool {
        let mut state = self.state();
        let run = state.runs.get_mut(group);
        let Some(run) = run.filter(|run| run.access != access || run.resources != resources) else {
            return false;
        };
        (run.access, run.resources) = (access, resources);
        self.changed.notify_all();
        true
    }

    /// Calls `check` after each change and every second, until it returns a value.
    pub(super) fn wait_for<T>(&self, mut check: impl FnMut(&SharedState) -> Option<T>) -> T {
        let mut state = self.state();
        loop {
            if let Some(value) = check(&state) {
                return value;
            }
            let woken = self.changed.wait_timeout(state, Duration::from_secs(1));
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    pub(super) fn send(&self, event: DiskEvent) {
        let _ended = self.inbox.send(event);
    }
}

impl Drop for super::DataDisks {
    fn drop(&mut self) {
        self.shared.state().is_closed = true;
    }
}
