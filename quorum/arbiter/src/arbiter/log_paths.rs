//! Connects an arbiter's driver with the block layer below the log.
//!
//! The block layer reports what happens on each path. The driver passes that to the state machine,
//! and publishes the paths on which the log may be written.
//!
//! Invariant: from the report of a lost write until the machine has handled it, no path is writable.

use super::alarm::Alarm;
use quorum_core::arbitration::PathId;
use quorum_core::arbitration::internal::PathReport;
use scsi::reservations::Reservations;
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A message for the driver.
pub(super) enum PathUpdate {
    Report(PathId, PathReport),
    /// A new path, which gets the next free id.
    Added(Box<dyn Reservations>),
}

/// The state that the driver and the block layer share.
pub(crate) struct LogPaths {
    state: Mutex<State>,
    changed: Condvar,
    alarm: Arc<Alarm>,
}

#[derive(Default)]
struct State {
    updates: VecDeque<PathUpdate>,
    /// `None` unless this node holds the disk.
    writable: Option<Vec<PathId>>,
    is_watcher_due: bool,
    is_closed: bool,
}

impl std::fmt::Debug for LogPaths {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "writable paths {:?}", self.writable())
    }
}

impl LogPaths {
    pub(super) fn new(alarm: Arc<Alarm>) -> Self {
        Self {
            state: Mutex::default(),
            changed: Condvar::new(),
            alarm,
        }
    }

    pub(crate) fn report(&self, path: PathId, report: PathReport) {
        self.send(PathUpdate::Report(path, report));
    }

    /// Returns the paths on which the log may be written, or `None` unless the disk is held.
    pub(crate) fn writable(&self) -> Option<Vec<PathId>> {
        self.lock().writable.clone()
    }

    /// Makes the path watcher run now.
    pub(crate) fn wake_watcher(&self) {
        self.lock().is_watcher_due = true;
        self.changed.notify_all();
    }

    /// Lets the path watcher sleep for at most `pause`. Returns whether the arbiter still runs.
    pub(super) fn sleep(&self, pause: Duration) -> bool {
        let is_idle = |state: &mut State| !state.is_closed && !state.is_watcher_due;
        let waited = self.changed.wait_timeout_while(self.lock(), pause, is_idle);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner).0;
        state.is_watcher_due = false;
        !state.is_closed
    }

    pub(super) fn send(&self, update: PathUpdate) {
        let mut state = self.lock();
        if state.is_closed {
            return;
        }
        if let PathUpdate::Report(_, PathReport::WriteLost) = update {
            state.writable.iter_mut().for_each(Vec::clear);
        }
        state.updates.push_back(update);
        drop(state);
        self.alarm.ring();
    }

    pub(super) fn take_update(&self) -> Option<PathUpdate> {
        self.lock().updates.pop_front()
    }

    /// Publishes the machine's decision, unless a pending update may change it.
    pub(super) fn publish(&self, writable: Option<Vec<PathId>>) {
        let mut state = self.lock();
        if state.updates.is_empty() {
            state.writable = writable;
        }
    }

    pub(super) fn close(&self) {
        *self.lock() = State {
            is_closed: true,
            ..State::default()
        };
        self.changed.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
