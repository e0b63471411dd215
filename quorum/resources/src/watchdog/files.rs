//! The watchdog keeper's files in the runtime directory, which is in memory and cleared at boot.

use super::protocol::{Settings, read_json};
use quorum_arbiter::keeper::deadline::Deadline;
use quorum_core::Instant;
use quorum_host::files::publish;
use scsi::host::lock_file;
use serde::{Deserialize, Serialize};
use std::fs::{DirBuilder, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What a restarted keeper needs to continue.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) settings: Option<Settings>,
    /// Whether the device is armed, or is about to be.
    pub(super) is_armed: bool,
    pub(super) is_always_armed: bool,
    /// Each entry's group and assignment, and the time until which it may start.
    pub(super) entries: Vec<(String, String, Duration)>,
}

/// The locations of the keeper's files.
#[derive(Clone, Debug)]
pub struct Files {
    pub(super) run_dir: PathBuf,
}

impl Files {
    /// Returns the locations below a node's runtime directory.
    #[must_use]
    pub fn new(run_dir: &Path) -> Self {
        Self {
            run_dir: run_dir.to_owned(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.run_dir.join("watchdog").join(name)
    }

    fn open(&self, name: &str) -> io::Result<File> {
        // The directory's mode also keeps other users from the socket.
        match DirBuilder::new().mode(0o700).create(self.path("")) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Ok(()) | Err(_) => {}
        }
        lock_file::open(&self.path(name))
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.path("sock")
    }

    /// Takes the lock that only one keeper can hold.
    pub(super) fn lock(&self) -> io::Result<File> {
        let file = self.open("lock")?;
        file.try_lock()
            .map_err(|_| io::Error::other("another watchdog keeper is running"))?;
        Ok(file)
    }

    /// Opens the end of the lease, which the service writes and the keeper reads.
    pub fn lease_end(&self) -> io::Result<Deadline> {
        Ok(OwnedFd::from(self.open("lease-end")?).into())
    }

    /// Returns whether a keeper has armed the device, so that a keeper must be running.
    #[must_use]
    pub fn is_armed(&self) -> bool {
        self.load().is_ok_and(|stored| stored.is_armed)
    }

    pub(super) fn load(&self) -> io::Result<Stored> {
        match File::open(self.path("state")) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Stored::default()),
            file => read_json(file?),
        }
    }

    pub(super) fn store(&self, stored: &Stored) -> io::Result<()> {
        publish(&self.path("state"), serde_json::to_vec(stored)?)
    }

    /// Records that the service froze a resource after `at`, because its monitor had not.
    pub fn record_freeze(&self, resource: &str, at: Instant) -> io::Result<()> {
        Deadline::from(OwnedFd::from(self.open(&format!("frozen-{resource}"))?)).prolong(at)
    }

    /// Returns the latest time that was passed to [`Self::record_freeze`] for a resource.
    pub(super) fn frozen_at(&self, resource: &str) -> Option<Instant> {
        let file = File::open(self.path(&format!("frozen-{resource}"))).ok()?;
        Deadline::from(OwnedFd::from(file)).get()
    }
}
