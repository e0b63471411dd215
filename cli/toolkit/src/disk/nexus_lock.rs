//! Takes the lock on this host's iSCSI nexus for a command that changes reservations.

use crate::common::exit::{Exit, Failure};
use quorum_arbiter::host::confined_runtime_dir;
use scsi::host::lock_file::describe_holders;
use scsi::host::session_lock::{LockError, SessionLock};
use std::time::Duration;

/// Acquires the lock if any of these disks requires it.
pub(super) fn take_if_needed(
    disks: &[impl AsRef<str>],
    timeout: Duration,
) -> Result<Option<SessionLock>, Failure> {
    let lock = SessionLock::take(&confined_runtime_dir(), disks, timeout);
    lock.map_err(|error| match error {
        LockError::Busy(path) => Failure::new(
            Exit::NotReady,
            "timed out waiting for another qctl on this host to finish changing iSCSI reservations",
            format!("{}; try again when that has ended", describe_holders(&path)),
        ),
        LockError::File(path, error) => Failure::new(
            Exit::CannotOpen,
            format!("cannot lock {}: {error}", path.display()),
            "make the lock directory writable: run as root, or set XDG_RUNTIME_DIR",
        ),
    })
}
