//! Waits for libvirt to rewrite a running guest's status file, which it does at every event.

use super::qemu::STATUS_DIRECTORY;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use std::os::fd::AsFd;
use std::thread::sleep;
use std::time::Duration;

/// An inotify watch on the status files of all guests on this host.
pub struct StatusFileWatch(Option<Inotify>);

impl StatusFileWatch {
    /// Starts watching. Without inotify, [`Self::wait`] only sleeps.
    #[must_use]
    pub fn watch() -> Self {
        Self(Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK).ok())
    }

    /// Waits up to `limit` for a status file to be replaced or removed.
    pub fn wait(&self, limit: Duration) {
        let Some(inotify) = &self.0 else {
            return sleep(limit);
        };
        // Ignore errors: the status directory does not exist until libvirt first starts.
        let _not_yet = inotify.add_watch(
            STATUS_DIRECTORY,
            AddWatchFlags::IN_MOVED_TO | AddWatchFlags::IN_DELETE,
        );
        let limit = PollTimeout::try_from(limit).unwrap_or(PollTimeout::MAX);
        let _in_any_case = poll(
            &mut [PollFd::new(inotify.as_fd(), PollFlags::POLLIN)],
            limit,
        );
        while inotify.read_events().is_ok() {}
    }
}
