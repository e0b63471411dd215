//! Tracks the children that this process spawned, as opposed to orphans that it adopted.
//!
//! A program that uses keepers is a *child subreaper*: when a keeper is killed, the program adopts
//! the keeper's descendants and must kill them. The kernel does not report which children were
//! adopted, so this module records the spawned ones. These include the keepers: while a keeper
//! lives, its command's processes remain its descendants.

use super::oom::spawn_unprotected;
use super::pre_exec::restore_file_limit;
use crate::proc::{children, descendants};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitStatus};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock};

/// The PIDs of spawned children. Locked while reaping or identifying orphans.
static SPAWNED_PIDS: Mutex<BTreeSet<Pid>> = Mutex::new(BTreeSet::new());

/// Shared until a new child is recorded, so that an `exec` that hangs delays no other child.
static SPAWNING: RwLock<()> = RwLock::new(());

fn lock_spawned_pids() -> MutexGuard<'static, BTreeSet<Pid>> {
    SPAWNED_PIDS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A child that this process spawned, as opposed to a dead keeper's orphan. Dropping this value
/// does not kill the child.
#[derive(Debug)]
pub struct SpawnedChild {
    /// `None` for a child that the template has forked.
    child: Option<Child>,
    pid: Pid,
    is_reaped: bool,
}

impl SpawnedChild {
    /// Spawns the child.
    ///
    /// # Errors
    /// Returns the errors of [`Command::spawn`].
    pub fn start(command: &mut Command) -> io::Result<Self> {
        restore_file_limit(command);
        let _spawning = SPAWNING.read();
        let child = spawn_unprotected(command)?;
        let pid = Pid::from_raw(child.id().cast_signed());
        lock_spawned_pids().insert(pid);
        Ok(Self {
            child: Some(child),
            pid,
            is_reaped: false,
        })
    }

    /// Records the child that `fork` creates, before it can be taken for an orphan.
    pub fn register(fork: impl FnOnce() -> io::Result<Option<Pid>>) -> io::Result<Option<Self>> {
        let mut started = lock_spawned_pids();
        let pid = fork()?;
        started.extend(pid);
        Ok(pid.map(|pid| Self {
            child: None,
            pid,
            is_reaped: false,
        }))
    }

    /// Returns the child's PID.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Returns the child's PID, or `None` once it has been reaped and the PID may be reused.
    pub fn unreaped_pid(&self) -> Option<Pid> {
        (!self.is_reaped).then_some(self.pid)
    }

    /// Sends SIGKILL to the child, unless it has been reaped.
    pub fn kill(&mut self) {
        // The child may have exited already.
        let _gone = self.unreaped_pid().map(|pid| kill(pid, Signal::SIGKILL));
    }

    /// Waits for the child to exit.
    ///
    /// # Errors
    /// Fails if other code has already reaped the child.
    pub fn wait(&mut self) -> io::Result<ExitStatus> {
        wait_for_exit(self.pid);
        // Once the child is reaped, an orphan can reuse its PID, so reap the child and remove the
        // PID under the same lock.
        let mut started = lock_spawned_pids();
        let status = match &mut self.child {
            Some(child) => child.wait(),
            None => reap(self.pid),
        };
        started.remove(&self.pid);
        self.is_reaped = true;
        status
    }
}

fn reap(child: Pid) -> io::Result<ExitStatus> {
    let status = waitpid(child, None)?;
    if let WaitStatus::Exited(_, code) = status {
        Ok(ExitStatus::from_raw(code << 8))
    } else if let WaitStatus::Signaled(_, signal, _) = status {
        Ok(ExitStatus::from_raw(signal as i32))
    } else {
        Err(Errno::ECHILD.into())
    }
}

/// Waits until the child has exited, without reaping it.
pub fn wait_for_exit(child: Pid) {
    let ended = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
    while waitid(Id::Pid(child), ended) == Err(Errno::EINTR) {}
}

/// Sends SIGKILL once to every process adopted from a dead keeper. Returns `true` if there was
/// none.
pub fn kill_orphans() -> bool {
    let _no_new_child = SPAWNING.write();
    let started = lock_spawned_pids();
    let mut none_left = true;
    for orphan in children(Pid::this()) {
        if started.contains(&orphan) {
            continue;
        }
        // When the orphan exits, this process adopts its children.
        none_left = false;
        for pid in descendants(orphan).into_iter().chain([orphan]) {
            let _gone = kill(pid, Signal::SIGKILL);
        }
        let _hangs = waitpid(orphan, Some(WaitPidFlag::WNOHANG));
    }
    none_left
}
