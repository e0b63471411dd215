//! Serialises the commands that change reservations through this host's single iSCSI nexus.
//!
//! Two sessions cannot share an initiator port name. The second login terminates the first session
//! (RFC 7143 6.3.5), even in the middle of a command. A process therefore holds a local file lock
//! while it has a disk open through this host's iSCSI nexus.
//!
//! Invariant: the lock is released when its process exits, for any reason.

use crate::common::exit::{Exit, Failure};
use quorum::host::confined_runtime_dir;
use std::fs::{File, TryLockError, create_dir_all};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const SCHEME: &str = "iscsi://";
const FILE: &str = "iscsi-verbs";
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The held lock, released on drop.
#[derive(Debug)]
pub(crate) struct NexusLock {
    _locked: File,
}

/// Returns whether changing this disk requires the host's iSCSI nexus lock.
pub(super) fn is_needed(disk: &str) -> bool {
    disk.starts_with(SCHEME)
}

/// Acquires the lock if this disk requires it.
///
/// # Errors
/// Fails if other processes hold the lock for longer than `timeout`, or the lock file cannot be
/// used.
pub(super) fn take_if_needed(disk: &str, timeout: Duration) -> Result<Option<NexusLock>, Failure> {
    if !is_needed(disk) {
        return Ok(None);
    }
    let path = confined_runtime_dir().join(FILE);
    take(&path, timeout).map(Some)
}

fn take(path: &Path, timeout: Duration) -> Result<NexusLock, Failure> {
    let failed = |error: io::Error| lock_error(path, &error);
    let dir = path.parent().map_or_else(PathBuf::new, Path::to_path_buf);
    create_dir_all(dir).map_err(failed)?;
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)
        .map_err(failed)?;
    let began = Instant::now();
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(NexusLock { _locked: file }),
            Err(TryLockError::WouldBlock) if began.elapsed() < timeout => {
                std::thread::sleep(RETRY_DELAY);
            }
            Err(TryLockError::WouldBlock) => {
                return Err(Failure::new(
                    Exit::NotReady,
                    "timed out waiting for another qctl on this host to finish changing iSCSI reservations",
                    format!(
                        "find the process with `fuser -v {}`, then try again",
                        path.display()
                    ),
                ));
            }
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }
    }
}

fn lock_error(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("cannot lock {}: {error}", path.display()),
        "make the lock directory writable: run as root, or set XDG_RUNTIME_DIR",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_iscsi_disk_needs_the_lock() {
        for disk in ["/dev/sda", "emu:/tmp/q?nexus=a"] {
            assert!(matches!(take_if_needed(disk, Duration::ZERO), Ok(None)));
        }
    }

    #[test]
    fn lock_is_exclusive_until_dropped() {
        let dir = std::env::temp_dir().join(format!("qctl-turn-{}", std::process::id()));
        let path = dir.join(FILE);
        let first = take(&path, Duration::ZERO).ok();
        assert!(first.is_some());
        let refused = take(&path, Duration::ZERO).err();
        assert_eq!(refused.map(|failure| failure.exit.code()), Some(2));
        drop(first);
        assert!(take(&path, Duration::ZERO).is_ok());
        drop(std::fs::remove_dir_all(dir));
    }
}
