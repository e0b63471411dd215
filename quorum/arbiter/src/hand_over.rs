//! Hand-overs that an operator asks for with `qctl disk hand-over`.
//!
//! The command puts a request into the lock directory, where the owner's [presence
//! file](crate::host::presence) picks it up. A signal could not carry a node's number, and belongs
//! to the program that runs an election.
//!
//! Invariant: a request names one term by its key, so one that is left behind ends no other.

use crate::arbiter::host_file_name;
use crate::host::presence::Presence;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use quorum_host::files::DEFAULT_MODE;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Maximum size of a valid request.
const REQUEST_BYTES_MAX: u64 = 1024;

#[derive(Serialize, Deserialize)]
struct Request {
    key: Option<String>,
    successor: Option<u8>,
}

/// A request in the lock directory. Dropping it withdraws the request, unless it has been taken.
#[derive(Debug)]
pub struct RequestFile(PathBuf);

impl RequestFile {
    /// Asks `owner` to hand its disk over, to `successor` or to any node.
    ///
    /// # Errors
    /// Fails if this user cannot write to the lock directory.
    pub fn create(dir: &Path, owner: &Presence, successor: Option<u8>) -> io::Result<Self> {
        let path = request_path(dir, owner);
        let _left_by_an_earlier_command = std::fs::remove_file(&path);
        // The directory may be another user's, and this follows no link.
        let mut options = File::options();
        let mut file = options
            .write(true)
            .create_new(true)
            .mode(DEFAULT_MODE)
            .open(&path)?;
        let created = Self(path);
        file.set_permissions(PermissionsExt::from_mode(DEFAULT_MODE))?;
        let key = owner.key.clone();
        file.write_all(&serde_json::to_vec(&Request { key, successor })?)?;
        Ok(created)
    }
}

impl Drop for RequestFile {
    fn drop(&mut self) {
        let _taken = std::fs::remove_file(&self.0);
    }
}

/// Wakes a thread when a request may have arrived.
pub(super) struct RequestWatch(Option<Inotify>);

impl RequestWatch {
    /// How often to look without inotify, of which Linux gives each user only 128 instances.
    const POLL_INTERVAL_MS: u8 = 100;

    pub(super) fn start(dir: &Path) -> Self {
        let changes = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK).ok();
        Self(changes.filter(|it| it.add_watch(dir, AddWatchFlags::IN_CLOSE_WRITE).is_ok()))
    }

    /// Also stops waiting if `other` is readable, and returns whether it is.
    pub(super) fn wait_or_readable(&self, other: &impl AsFd) -> bool {
        let sources = std::iter::once(other.as_fd()).chain(self.0.iter().map(AsFd::as_fd));
        let mut sources = Vec::from_iter(sources.map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
        let timeout = self.0.is_none().then_some(Self::POLL_INTERVAL_MS);
        let _interrupted = poll(&mut sources, timeout);
        let _only_hints = self.0.as_ref().map(Inotify::read_events);
        sources[0].any() == Some(true)
    }
}

fn request_path(dir: &Path, owner: &Presence) -> PathBuf {
    let node = owner.node.to_string();
    dir.join(host_file_name("hand-over", &[&owner.wwid, &node]))
}

/// Takes the request for the term of `owner`, if there is a complete one. Returns the successor
/// that it names.
pub(super) fn take_request(dir: &Path, owner: &Presence) -> Option<Successor> {
    let path = request_path(dir, owner);
    let file = File::open(&path).ok()?;
    let request: Request = serde_json::from_reader(file.take(REQUEST_BYTES_MAX)).ok()?;
    if request.key != owner.key {
        return None;
    }
    let _the_command_removes_it_too = std::fs::remove_file(path);
    Some(request.successor)
}

/// The node that should get a disk, or `None` for any.
pub type Successor = Option<u8>;

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::Scratch;

    #[test]
    fn request_is_taken_once_and_only_by_the_term_that_it_names() {
        let dir = Scratch::dir();
        let term = |key: &str| Presence {
            key: Some(key.to_owned()),
            ..Presence::default()
        };
        let request = RequestFile::create(&dir, &term("0x1"), Some(3)).unwrap();
        assert_eq!(take_request(&dir, &term("0x2")), None);
        assert_eq!(take_request(&dir, &term("0x1")), Some(Some(3)));
        assert_eq!(take_request(&dir, &term("0x1")), None);
        drop(request);
        drop(RequestFile::create(&dir, &term("0x1"), None).unwrap());
        assert_eq!(take_request(&dir, &term("0x1")), None);
        std::fs::remove_dir(dir).unwrap();
    }
}
