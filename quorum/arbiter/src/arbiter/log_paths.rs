//! Connects an arbiter's driver with the block layer below the log.
//!
//! The block layer reports what happens on each path. The driver passes that to the state machine,
//! and publishes the paths on which the log may be written.
//!
//! Invariant: from the report of a lost write until the machine has handled it, no path is writable.

use super::alarm::Alarm;
use super::lost_write_file::LostWriteFile;
use quorum_protocol::arbitration::{PathId, PathReport};
use scsi::reservations::Reservations;
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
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
    /// Set if the log has, or may get, several paths.
    file: OnceLock<LostWriteFile>,
}

#[derive(Default)]
struct State {
    updates: VecDeque<PathUpdate>,
    /// `None` unless this node holds the disk.
    writable: Option<Vec<PathId>>,
    /// The path whose lost write is not known to be fenced or drained.
    unresolved: Option<PathId>,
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
            file: OnceLock::new(),
        }
    }

    pub(crate) fn report(&self, path: PathId, report: PathReport) {
        self.send(PathUpdate::Report(path, report));
    }

    /// Returns the paths on which the log may be written, or `None` unless the disk is held.
    pub(crate) fn writable(&self) -> Option<Vec<PathId>> {
        self.lock().writable.clone()
    }

    pub(super) fn remember_lost_writes_in(&self, file: LostWriteFile) {
        self.file.get_or_init(|| file);
    }

    /// Records a write before it is sent, because the process may be killed before it ends.
    pub(crate) fn on_write_begun(&self, name: &str) {
        if let Some(file) = self.file_unless_lost() {
            file.record(name);
        }
    }

    /// Forgets that write, unless it was lost.
    pub(crate) fn on_write_ended(&self) {
        if let Some(file) = self.file_unless_lost() {
            file.clear();
        }
    }

    fn file_unless_lost(&self) -> Option<&LostWriteFile> {
        self.file
            .get()
            .filter(|_| self.unresolved_write().is_none())
    }

    /// Records a write that has had no response, and wakes the path watcher to resolve it.
    pub(crate) fn on_write_lost(&self, path: PathId, name: &str) {
        if let Some(file) = self.file.get() {
            file.record(name);
            let mut state = self.lock();
            (state.unresolved, state.is_watcher_due) = (Some(path), true);
            self.changed.notify_all();
        }
    }

    /// Records that the write that was lost on `path` is fenced or drained.
    pub(crate) fn on_write_resolved(&self, path: PathId) {
        let resolved = self.lock().unresolved.take_if(|lost| *lost == path);
        if let (Some(_), Some(file)) = (resolved, self.file.get()) {
            file.clear();
        }
    }

    pub(crate) fn unresolved_write(&self) -> Option<PathId> {
        self.lock().unresolved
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
