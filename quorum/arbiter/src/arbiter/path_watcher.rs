//! The thread that probes failed paths, and notices when the disk gets a new one.

use super::lock::NexusLocks;
use super::log_paths::{LogPaths, PathUpdate};
use crate::host::now;
use crate::host::realtime::STACK_BYTES;
use crate::lun::LunPaths;
use quorum_protocol::arbitration::PathId;
use scsi::device::Companion;
use scsi::disk::{NewPaths, Options, Path, Purpose};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of paths in one term, including those that have vanished. Each keeps its threads.
const PATHS_MAX: u16 = 256;

pub(super) struct PathWatcher {
    pub(super) log_paths: Arc<LogPaths>,
    pub(super) paths: Option<Arc<LunPaths>>,
    pub(super) new_paths: Option<NewPaths>,
    /// New paths whose nexus another process has locked.
    pub(super) waiting: Vec<Path>,
    pub(super) path_count: u16,
    pub(super) locks: Arc<NexusLocks>,
    pub(super) thread_setup: Companion,
}

impl PathWatcher {
    /// Starts the thread, which exits when the arbiter stops.
    pub(super) fn start(mut self, interval: Duration) -> io::Result<()> {
        let watch = move || {
            while self.log_paths.sleep(interval) {
                self.add_new_paths();
                if let Some(paths) = &self.paths {
                    paths.repair();
                }
            }
        };
        let thread = std::thread::Builder::new().name("path-watcher".into());
        thread.stack_size(STACK_BYTES).spawn(watch).map(drop)
    }

    fn add_new_paths(&mut self) {
        let Some(new_paths) = self
            .new_paths
            .as_mut()
            .filter(|_| self.path_count < PATHS_MAX)
        else {
            return;
        };
        self.waiting.extend(new_paths.poll(&Options {
            purpose: Purpose::Arbitrate,
            ..Options::default()
        }));
        for path in std::mem::take(&mut self.waiting) {
            if self.locks.take(&path.lock_names, now()).is_err() {
                self.waiting.push(path);
                continue;
            }
            self.log_paths.send(PathUpdate::Added(path.reservations));
            if let (Some(paths), Some(mut device)) = (&self.paths, path.device) {
                device.accompany(Arc::clone(&self.thread_setup));
                paths.add(PathId(self.path_count), path.name, device);
            }
            self.path_count += 1;
        }
    }
}
