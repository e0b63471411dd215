//! Serialises the programs that change reservations through the same iSCSI nexus of this host.
//!
//! Two sessions with one target cannot share an initiator port name. The second login terminates
//! the first session (RFC 7143 6.3.5), even in the middle of a command. A process therefore holds a
//! local file lock for each target and session number that it uses.
//!
//! Invariant: the lock is released when its process exits, for any reason.

use super::lock_file::{self, Sharing};
use crate::DiskError;
use crate::iscsi::initiator::{Url, split_session};
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The prefix of the lock files.
const FILE: &str = "iscsi-verbs";

/// The held lock, released on drop.
#[derive(Debug)]
pub struct SessionLock {
    _locked: Vec<File>,
}

/// Why the lock in this file was not taken.
#[derive(Debug)]
pub enum LockError {
    /// Others held it for longer than the timeout.
    Busy(PathBuf),
    /// The file cannot be used.
    File(PathBuf, io::Error),
}

impl SessionLock {
    /// Takes the locks that these disks need, if any, in the runtime directory `dir`.
    ///
    /// # Errors
    /// [`LockError`].
    pub fn take(
        dir: &Path,
        disks: &[impl AsRef<str>],
        timeout: Duration,
    ) -> Result<Option<Self>, LockError> {
        // A common order rules out a deadlock.
        let names = BTreeSet::from_iter(disks.iter().filter_map(|disk| file_of(disk.as_ref())));
        if names.is_empty() {
            return Ok(None);
        }
        let take = |name: &String| {
            let path = dir.join(name);
            match lock_file::take(&path, Sharing::Exclusive, timeout) {
                Ok(file) => Ok(file),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    Err(LockError::Busy(path))
                }
                Err(error) => Err(LockError::File(path, error)),
            }
        };
        let locked = names.iter().map(take).collect::<Result<_, _>>()?;
        Ok(Some(Self { _locked: locked }))
    }
}

/// Returns the lock file of an iSCSI disk. A valid target name is short and has no slash.
fn file_of(disk: &str) -> Option<String> {
    let (url, session) = split_session(disk).ok()?;
    let session = session.unwrap_or(0);
    let target = Url::parse(url).ok()?.target.to_ascii_lowercase();
    Some(format!("{FILE}-{session}-{target}"))
}

impl From<LockError> for DiskError {
    fn from(error: LockError) -> Self {
        match error {
            LockError::Busy(path) => Self::Busy(path),
            LockError::File(path, source) => Self::Lock { path, source },
        }
    }
}
