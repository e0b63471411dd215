//! Watches for changes to the files that resources need: disk names, systemd units, agents and
//! programs.

use super::FILESYSTEM;
use crate::kinds::Place;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Where systemd searches for units that administrators and packages install.
const UNITS: [&str; 4] = [
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

/// Where libvirt keeps its active networks and pools, its secrets, and the guests that it starts.
const LIBVIRT: [&str; 4] = [
    "/run/libvirt/network",
    "/run/libvirt/storage",
    "/etc/libvirt/secrets",
    "/etc/libvirt/qemu/autostart",
];

/// The directory of OCF agents, with a subdirectory for each provider.
const AGENTS: &str = "/usr/lib/ocf/resource.d";

/// Where agents and types look for the programs that they need.
const PROGRAMS: [&str; 4] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];

/// Delay that coalesces a burst of events, such as those of a package installation.
const TOGETHER: Duration = Duration::from_millis(50);

/// Watches directories with inotify.
pub(super) struct Files {
    inotify: Arc<Inotify>,
    has_ended: Arc<AtomicBool>,
    /// A watch that produces no event until it is removed, which wakes the thread.
    last: WatchDescriptor,
}

impl Files {
    /// Starts the thread. `notify` is called after each change in a directory added by
    /// [`Self::add_watches`], until it returns `false`.
    pub(super) fn watch(tell: impl Fn() -> bool + Send + 'static) -> io::Result<Self> {
        let inotify = Arc::new(Inotify::init(InitFlags::IN_CLOEXEC)?);
        let last = inotify.add_watch("/", AddWatchFlags::IN_DELETE_SELF)?;
        let has_ended = Arc::new(AtomicBool::new(false));
        let (events, ends) = (Arc::clone(&inotify), Arc::clone(&has_ended));
        let hear = move || {
            while events.read_events().is_ok() && !ends.load(Ordering::Acquire) && tell() {
                thread::sleep(TOGETHER);
            }
        };
        thread::Builder::new().name("files".into()).spawn(hear)?;
        Ok(Self {
            inotify,
            has_ended,
            last,
        })
    }

    /// Starts watching the directories in which these resources find their prerequisites.
    pub(super) fn look_for<'a>(&self, places: impl Iterator<Item = &'a Place>) {
        let folders: BTreeSet<PathBuf> = places.flat_map(Self::folders_of).collect();
        let there = folders.iter().filter_map(|folder| nearest(folder));
        let there: BTreeSet<&Path> = there.collect();
        let names = AddWatchFlags::IN_CREATE
            | AddWatchFlags::IN_DELETE
            | AddWatchFlags::IN_MOVE
            | AddWatchFlags::IN_ONLYDIR;
        let contents = AddWatchFlags::IN_CLOSE_WRITE | AddWatchFlags::IN_ATTRIB;
        for folder in there {
            // Something is written to /dev/null all the time.
            let is_written = !folder.starts_with("/dev");
            let changes = if is_written { names | contents } else { names };
            // Periodic checks cover a directory that cannot be watched. Watching a directory twice
            // is harmless.
            let _unwatched = self.inotify.add_watch(folder, changes);
        }
    }

    /// Returns the directories in which a resource finds its prerequisites.
    pub(super) fn folders_of(place: &Place) -> Vec<PathBuf> {
        let folder = |parameter: &str| {
            let path = place.parameters.get(parameter)?.split(' ').next()?;
            let path = Path::new(path).parent()?;
            path.is_absolute().then(|| path.to_owned())
        };
        let mut kind = place.kind.split(':');
        let mut folders: Vec<PathBuf> = match (kind.next(), kind.next()) {
            (Some(FILESYSTEM), _) => return folder("disk").into_iter().collect(),
            (Some("unit"), _) => return UNITS.map(PathBuf::from).into(),
            (Some("vm"), _) => return LIBVIRT.map(PathBuf::from).into(),
            (Some("program"), _) => folder("command").into_iter().collect(),
            (Some("ocf"), Some(provider)) => vec![Path::new(AGENTS).join(provider)],
            _ => return Vec::new(),
        };
        folders.extend(PROGRAMS.map(PathBuf::from));
        folders
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Release);
        let _last_event = self.inotify.rm_watch(self.last);
    }
}

/// Returns the directory, or its nearest existing ancestor.
fn nearest(folder: &Path) -> Option<&Path> {
    folder.ancestors().find(|folder| folder.is_dir())
}
