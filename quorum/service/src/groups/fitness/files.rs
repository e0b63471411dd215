//! Watches for changes to the files that resources need: disk names, systemd units, agents and
//! programs.

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use quorum_resources::kinds::{Place, prerequisite_dirs};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Delay that coalesces a burst of events, such as those of a package installation.
const DEBOUNCE: Duration = Duration::from_millis(50);

/// Watches directories with inotify.
pub(super) struct FileWatcher {
    inotify: Arc<Inotify>,
    is_stopped: Arc<AtomicBool>,
    /// An inotify watch used only to wake the thread. It produces an event only when the watch is
    /// removed.
    wake_watch: WatchDescriptor,
}

impl FileWatcher {
    /// Starts the thread. `notify` is called after each change in a directory added by
    /// [`Self::add_watches`], until it returns `false`.
    pub(super) fn watch(notify: impl Fn() -> bool + Send + 'static) -> io::Result<Self> {
        let inotify = Arc::new(Inotify::init(InitFlags::IN_CLOEXEC)?);
        let wake_watch = inotify.add_watch("/", AddWatchFlags::IN_DELETE_SELF)?;
        let is_stopped = Arc::new(AtomicBool::new(false));
        let (events, ends) = (Arc::clone(&inotify), Arc::clone(&is_stopped));
        let run = move || {
            while events.read_events().is_ok() && !ends.load(Ordering::Acquire) && notify() {
                thread::sleep(DEBOUNCE);
            }
        };
        thread::Builder::new().name("files".into()).spawn(run)?;
        Ok(Self {
            inotify,
            is_stopped,
            wake_watch,
        })
    }

    /// Starts watching the directories in which a resource finds its prerequisites. May block on
    /// their file systems.
    pub(super) fn add_watches(&self, place: &Place) {
        let dirs = prerequisite_dirs(place);
        let existing = dirs.iter().filter_map(|dir| nearest_existing_dir(dir));
        let existing: BTreeSet<&Path> = existing.collect();
        let names = AddWatchFlags::IN_CREATE
            | AddWatchFlags::IN_DELETE
            | AddWatchFlags::IN_MOVE
            | AddWatchFlags::IN_ONLYDIR;
        let contents = AddWatchFlags::IN_CLOSE_WRITE | AddWatchFlags::IN_ATTRIB;
        for dir in existing {
            // Do not watch for writes under /dev, because /dev/null is written constantly.
            let is_written = !dir.starts_with("/dev");
            let changes = if is_written { names | contents } else { names };
            // Periodic checks cover a directory that cannot be watched. Watching a directory twice
            // is harmless.
            let _unwatched = self.inotify.add_watch(dir, changes);
        }
    }
}

impl Drop for FileWatcher {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Release);
        let _last_event = self.inotify.rm_watch(self.wake_watch);
    }
}

/// Returns the directory, or its nearest existing ancestor.
fn nearest_existing_dir(dir: &Path) -> Option<&Path> {
    dir.ancestors().find(|dir| dir.is_dir())
}
