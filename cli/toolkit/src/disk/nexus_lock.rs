//! Takes the lock on this host's iSCSI nexus for a command that changes reservations.

use crate::common::exit::{Exit, Failure};
use quorum_arbiter::host::confined_runtime_dir;
use scsi::internal::session_lock::{LockError, SessionLock, is_needed};
use std::time::Duration;

/// Acquires the lock if this disk requires it.
pub(super) fn take_if_needed(
    disk: &str,
    timeout: Duration,
) -> Result<Option<SessionLock>, Failure> {
    let lock = is_needed(disk).then(|| SessionLock::take(&confined_runtime_dir(), timeout));
    lock.transpose().map_err(|error| match error {
        LockError::Busy(path) => Failure::new(
            Exit::NotReady,
            "timed out waiting for another qctl on this host to finish changing iSCSI reservations",
            format!(
                "find the process with `fuser -v {}`, then try again",
                path.display()
            ),
        ),
        LockError::File(path, error) => Failure::new(
            Exit::CannotOpen,
            format!("cannot lock {}: {error}", path.display()),
            "make the lock directory writable: run as root, or set XDG_RUNTIME_DIR",
        ),
    })
}
