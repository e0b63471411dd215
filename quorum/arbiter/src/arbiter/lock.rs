//! Ensures that a host runs at most one arbiter per nexus.
//!
//! The lock is a flock on a file in the runtime directory, named after the disk's WWID and the
//! nexus. The file is never deleted, which avoids races on its name.
//!
//! The file has its holder's process ID. Versions that record their keys pad it with spaces.
//!
//! Invariants:
//! * The lock belongs to the open file, not to a process. Once a descriptor has been handed out,
//!   the lock is released exactly when the last descriptor is closed, however its owners exit.
//! * Descriptors are closed on exec, unless the caller of [`NexusLock::descriptor`] clears that
//!   flag.

use super::names::{common_prefix, file_name};
use crate::host::now;
use quorum_protocol::Instant;
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Polling interval while waiting for an earlier arbiter in this process to release the lock.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The first part of the name of a nexus's lock file.
const NEXUS: &str = "arbiter";

/// The first part of the name of an iSCSI session's lock file.
const SESSION: &str = "session";

/// Width of the process ID in a lock file. Earlier versions read this many bytes, and trim them.
const PID_WIDTH: u8 = 16;

/// An error from locking a nexus.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another arbiter on this host has this nexus.
    #[error("process {} on this host is already arbitrating over this nexus (lock {})", pid_text(*.pid), .path.display())]
    Taken {
        /// The other arbiter's process ID, if it has recorded one.
        pid: Option<u32>,
        /// The lock file.
        path: PathBuf,
    },
    /// The lock file could not be created or locked.
    #[error("cannot lock {}: {source}", .path.display())]
    File {
        /// The lock file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// Locks nexuses for as long as the returned files are open, without starting an arbiter. The files
/// keep their contents, from which the next arbiter learns who has held them last.
///
/// # Errors
/// Fails at once if a nexus is locked.
pub fn lock_nexuses(
    runtime_dir: &Path,
    wwid: &str,
    nexuses: &[String],
) -> Result<Vec<File>, LockError> {
    let lock = |nexus: &String| {
        let path = runtime_dir.join(file_name(NEXUS, &[wwid, nexus]));
        match lock_file::try_take(&path, Sharing::Exclusive) {
            Ok(Some(file)) => Ok(file),
            Ok(None) => {
                let recorded = File::open(&path).ok().as_mut().and_then(read_pid);
                let pid = living_holder(&path, recorded);
                Err(LockError::Taken { pid, path })
            }
            Err(source) => Err(LockError::File { path, source }),
        }
    };
    BTreeSet::from_iter(nexuses).into_iter().map(lock).collect()
}

/// Returns whether any nexus has been locked under this name of a disk.
pub(crate) fn has_lock_files(runtime_dir: &Path, wwid: &str) -> bool {
    let prefix = common_prefix(NEXUS, wwid);
    let mut files = std::fs::read_dir(runtime_dir)
        .into_iter()
        .flatten()
        .flatten();
    files.any(|file| file.file_name().to_string_lossy().starts_with(&prefix))
}

fn pid_text(pid: Option<u32>) -> String {
    pid.map_or_else(|| String::from("(unknown)"), |pid| pid.to_string())
}

/// The locks of all nexuses of one arbiter. Paths may share a nexus, which is locked only once. For
/// example, all of a host's paths to an NVMe namespace share one.
#[derive(Debug, Default)]
pub(crate) struct NexusLocks {
    runtime_dir: PathBuf,
    wwid: String,
    /// The locks of iSCSI sessions, by target and nexus. A command does not inherit them.
    ///
    /// Declared before `held`, so that it is dropped first. Otherwise `SessionLocks::keep_former`
    /// could find a nexus lock free while its session lock is still taken.
    sessions: BTreeMap<String, NexusLock>,
    held: Mutex<BTreeMap<String, NexusLock>>,
}

impl NexusLocks {
    pub(crate) fn new(runtime_dir: &Path, wwid: &str) -> Self {
        Self {
            runtime_dir: runtime_dir.to_owned(),
            wwid: wwid.to_owned(),
            sessions: BTreeMap::new(),
            held: Mutex::default(),
        }
    }

    /// Locks those of the nexuses that are not locked yet, in the order of their names.
    pub(crate) fn take(&self, nexuses: &[String], deadline: Instant) -> Result<(), LockError> {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        for nexus in BTreeSet::from_iter(nexuses) {
            if !held.contains_key(nexus) {
                let lock =
                    NexusLock::take_with_deadline(&self.runtime_dir, &self.wwid, nexus, deadline)?;
                held.insert(nexus.clone(), lock);
            }
        }
        Ok(())
    }

    /// Locks an iSCSI session against the arbiters of its target's other disks.
    pub(crate) fn take_session(
        &mut self,
        target: &str,
        nexus: &str,
        deadline: Instant,
    ) -> Result<(), LockError> {
        if let Entry::Vacant(entry) = self.sessions.entry(file_name(SESSION, &[target, nexus])) {
            let path = self.runtime_dir.join(entry.key());
            entry.insert(NexusLock::wait_for(&path, deadline)?);
        }
        Ok(())
    }

    /// Returns the ID of the process that has locked this nexus last.
    pub(crate) fn last_holder(&self, nexus: &str) -> Option<u32> {
        let name = file_name(NEXUS, &[&self.wwid, nexus]);
        read_pid(&mut File::open(self.runtime_dir.join(name)).ok()?)
    }

    /// Returns whether these are the locks of that disk, in that directory.
    pub(super) fn are_of(&self, runtime_dir: &Path, wwid: &str) -> bool {
        self.runtime_dir == runtime_dir && self.wwid == wwid
    }

    /// Returns a duplicate descriptor of each lock.
    pub(super) fn descriptors(&self) -> io::Result<Vec<OwnedFd>> {
        let held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        held.values().map(NexusLock::descriptor).collect()
    }
}

/// A lock that is held until its own file descriptor and every duplicate handed out are closed.
#[derive(Debug)]
pub(super) struct NexusLock {
    file: File,
    is_handed_out: AtomicBool,
}

impl Drop for NexusLock {
    /// Unlocks explicitly. If another thread forks, the child holds a copy of the descriptor until
    /// it calls exec. If we only closed our descriptor, this process's next arbiter could not lock
    /// the nexus until then.
    fn drop(&mut self) {
        if !*self.is_handed_out.get_mut() {
            let _closing_follows = self.file.unlock();
        }
    }
}

impl NexusLock {
    /// Takes the lock. Waits until `deadline` if a dropped arbiter in this process still holds it.
    /// That arbiter's threads exit in the background, and the last thread releases the lock.
    pub(super) fn take_with_deadline(
        runtime_dir: &Path,
        wwid: &str,
        nexus: &str,
        deadline: Instant,
    ) -> Result<Self, LockError> {
        Self::wait_for(
            &runtime_dir.join(file_name(NEXUS, &[wwid, nexus])),
            deadline,
        )
    }

    fn wait_for(path: &Path, deadline: Instant) -> Result<Self, LockError> {
        let own = Some(std::process::id());
        loop {
            let may_wait = now() < deadline;
            match Self::try_take(path.to_owned()) {
                Err(LockError::Taken { pid, .. }) if may_wait && pid == own => {
                    std::thread::sleep(POLL_INTERVAL);
                }
                Err(LockError::Taken { pid, path }) => {
                    let pid = living_holder(&path, pid);
                    return Err(LockError::Taken { pid, path });
                }
                result => return result,
            }
        }
    }

    /// Takes the lock without waiting.
    ///
    /// # Errors
    /// Returns a [`LockError`] with the lock's holder or the I/O error.
    fn try_take(path: PathBuf) -> Result<Self, LockError> {
        let failed = |source: io::Error| LockError::File {
            path: path.clone(),
            source,
        };
        match lock_file::try_take(&path, Sharing::Exclusive).map_err(failed)? {
            Some(mut file) => {
                write_pid(&mut file).map_err(failed)?;
                let is_handed_out = AtomicBool::new(false);
                Ok(Self {
                    file,
                    is_handed_out,
                })
            }
            None => Err(LockError::Taken {
                pid: File::open(&path).ok().as_mut().and_then(read_pid),
                path,
            }),
        }
    }

    /// Returns a duplicate descriptor, which also keeps the lock held.
    ///
    /// # Errors
    /// Fails if no file descriptor is available.
    pub(super) fn descriptor(&self) -> io::Result<OwnedFd> {
        self.is_handed_out.store(true, Ordering::Relaxed);
        self.file.try_clone().map(OwnedFd::from)
    }
}

/// Corrects the `recorded` process ID, since a keeper can outlive the arbiter that took the lock.
fn living_holder(path: &Path, recorded: Option<u32>) -> Option<u32> {
    let pids = Vec::from_iter(lock_file::holders(path).iter().map(|one| one.pid));
    let confirmed = recorded.filter(|pid| pids.is_empty() || pids.contains(pid));
    confirmed.or(pids.first().copied())
}

fn write_pid(file: &mut File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    let (pid, width) = (std::process::id(), usize::from(PID_WIDTH));
    file.write_all(format!("{pid:<width$}\n").as_bytes())
}

fn read_pid(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    // A process ID has at most ten digits, so ignore the rest of the file.
    file.take(PID_WIDTH.into()).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{LockError, NexusLock};
    use crate::host::now;
    use crate::test_dir::TestDir;
    use std::path::Path;
    use std::time::Duration;

    fn take(dir: &Path, wwid: &str, nexus: &str) -> Result<NexusLock, LockError> {
        NexusLock::take_with_deadline(dir, wwid, nexus, now())
    }

    #[test]
    fn a_new_arbiter_waits_for_the_last_thread_of_its_predecessor() {
        let dir = TestDir::new("predecessor");
        let earlier = take(dir.path(), "naa.1", "a").unwrap();
        let refused = NexusLock::take_with_deadline(dir.path(), "naa.1", "a", now());
        assert!(matches!(refused, Err(LockError::Taken { .. })));
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(50));
            drop(earlier);
        });
        NexusLock::take_with_deadline(dir.path(), "naa.1", "a", now() + Duration::from_mins(1))
            .unwrap();
    }

    #[test]
    fn the_second_arbiter_on_a_nexus_is_refused_with_the_pid_of_the_first() {
        let dir = TestDir::new("lock");
        let first = take(dir.path(), "naa.1", "a").unwrap();
        let refused = take(dir.path(), "naa.1", "a").unwrap_err();
        let LockError::Taken { pid, .. } = &refused else {
            panic!("{refused}");
        };
        assert_eq!(*pid, Some(std::process::id()));
        drop(first);
        take(dir.path(), "naa.1", "a").unwrap();
    }

    #[test]
    fn a_descriptor_that_a_fork_has_copied_does_not_keep_the_lock() {
        let dir = TestDir::new("forked");
        let lock = take(dir.path(), "naa.1", "a").unwrap();
        let _in_a_child_before_exec = lock.file.try_clone().unwrap();
        drop(lock);
        take(dir.path(), "naa.1", "a").unwrap();
    }

    #[test]
    fn nexus_stays_locked_until_the_last_descriptor_is_closed() {
        let dir = TestDir::new("handed");
        let lock = take(dir.path(), "naa.1", "a").unwrap();
        let handed_to_a_child = lock.descriptor().unwrap();
        drop(lock);
        let refused = take(dir.path(), "naa.1", "a");
        assert!(matches!(refused, Err(LockError::Taken { .. })));
        drop(handed_to_a_child);
        // A child process of another test may hold a copy of the descriptor until it calls exec.
        NexusLock::take_with_deadline(dir.path(), "naa.1", "a", now() + Duration::from_mins(1))
            .unwrap();
    }

    #[test]
    fn other_nexuses_and_other_disks_are_free() {
        let dir = TestDir::new("locks");
        let _one = take(dir.path(), "naa.1", "a").unwrap();
        let _two = take(dir.path(), "naa.1", "b").unwrap();
        let _three = take(dir.path(), "naa.2", "a").unwrap();
    }
}
