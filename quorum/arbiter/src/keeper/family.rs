//! A command and all its descendants, which are frozen, thawed and killed together.
//!
//! A family consists of all descendants of the keeper process, and all processes in the command's
//! cgroup, if any. The keeper is a *child subreaper* (prctl), so no process escapes by double
//! forking or by starting a new session or process group. A process that moves to another cgroup,
//! as in a login session, remains a descendant of the keeper.
//!
//! A family is *quiescent* when none of its threads can run user code: each is frozen, stopped,
//! dead or blocked in the kernel. A blocked thread is frozen before it returns to user space.
//! Waiting for blocked threads would make the most important stop depend on a broken disk.

use super::cgroup::Cgroup;
use super::processes::{ThreadState, thread_states};
use crate::process::descriptors::make_room;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_host::proc::{descendants, walk};
use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// A handle to the processes of one command.
#[derive(Clone, Debug)]
pub struct Family {
    /// The PID of the keeper process. `None` once the keeper has been reaped, because the PID may
    /// then be reused.
    keeper: Option<Pid>,
    cgroup: Option<Cgroup>,
    /// The cgroup's `cgroup.freeze`, if it was opened in advance.
    freeze_file: Option<Arc<File>>,
}

/// Number of consecutive scans that must find no thread able to run user code. A scan can miss a
/// process that is forked while it reads /proc, but the next scan cannot.
const QUIESCENT_SCANS: u32 = 2;

/// The progress of a freeze.
#[derive(Clone, Copy, Default, Debug)]
pub struct Freezing {
    quiescent_scans: u32,
}

impl Freezing {
    /// Makes one pass that freezes the command and its descendants. Returns whether none of them
    /// can run user code any more.
    #[doc(hidden)]
    pub fn advance(&mut self, family: &Family) -> bool {
        self.quiescent_scans = if family.freeze() {
            self.quiescent_scans + 1
        } else {
            0
        };
        self.quiescent_scans >= QUIESCENT_SCANS
    }
}

impl Family {
    /// Creates a handle to the descendants of `keeper` and the processes in `cgroup`.
    pub fn new(keeper: Option<Pid>, cgroup: Option<Cgroup>) -> Self {
        Self {
            keeper,
            cgroup,
            freeze_file: None,
        }
    }

    /// Like `new`, but freezing the cgroup will need no further descriptor.
    pub(super) fn prepared(keeper: Option<Pid>, cgroup: Option<Cgroup>) -> Self {
        let file = cgroup.as_ref().and_then(|one| one.open_freeze_file().ok());
        Self {
            keeper,
            cgroup,
            freeze_file: file.map(Arc::new),
        }
    }

    /// Returns a handle to the same cgroup and to the descendants of `keeper`.
    pub(super) fn with_keeper(&self, keeper: Option<Pid>) -> Self {
        Self {
            keeper,
            ..self.clone()
        }
    }

    /// Returns the current members.
    pub fn members(&self) -> BTreeSet<Pid> {
        let mut members = self.pids_in_cgroup();
        members.extend(self.keeper.map(descendants).unwrap_or_default());
        members
    }

    /// Freezes or stops the command and its descendants. Returns whether all of them were already
    /// unable to run user code.
    pub fn freeze(&self) -> bool {
        // A scan without descriptors finds no process, which must not count as a freeze.
        let can_scan = make_room();
        let is_requested = self.request_cgroup_freeze();
        let frozen = self.cgroup.as_ref().is_some_and(Cgroup::is_frozen);
        let inside = self.pids_in_cgroup();
        // Freezing a cgroup wakes its sleeping threads, which then sleep again in the freezer.
        let runs = |pid: &Pid| thread_states(*pid).contains(&ThreadState::Running);
        let mut quiescent = frozen || inside.is_empty() || is_requested && !inside.iter().any(runs);
        // A stopped process cannot fork, so stop each one before listing its children.
        self.walk_descendants(|pid| {
            let is_halted = |state: &ThreadState| {
                !matches!(state, ThreadState::Running | ThreadState::Sleeping)
            };
            if inside.contains(&pid) {
                return;
            }
            let states = thread_states(pid);
            let may_run = !states.iter().all(is_halted);
            quiescent &= !may_run;
            // Without a pending signal, a thread that waits for a disk would run when that responds.
            if may_run || states.contains(&ThreadState::Uninterruptible) {
                let _gone = kill(pid, Signal::SIGSTOP);
            }
        });
        quiescent && can_scan
    }

    /// Asks the kernel to freeze the cgroup, and returns whether it has accepted that.
    fn request_cgroup_freeze(&self) -> bool {
        match (&self.freeze_file, &self.cgroup) {
            (Some(file), _) => file.write_all_at(b"1", 0).is_ok(),
            (None, Some(cgroup)) => cgroup.freeze().is_ok(),
            (None, None) => false,
        }
    }

    /// Resumes every member.
    pub(crate) fn thaw(&self) {
        make_room();
        let inside = self.pids_in_cgroup();
        self.walk_descendants(|pid| {
            if !inside.contains(&pid) {
                let _gone = kill(pid, Signal::SIGCONT);
            }
        });
        if let Some(cgroup) = &self.cgroup {
            let _gone = cgroup.thaw();
        }
    }

    /// Sends SIGKILL once to the command and each of its descendants, and returns the number of
    /// processes. Processes forked in the meantime are left for the next call.
    pub fn kill(&self) -> u32 {
        make_room();
        let members = self.members();
        if let Some(cgroup) = &self.cgroup {
            let _older_kernel = cgroup.kill();
        }
        for pid in &members {
            // The process may have exited in the meantime.
            let _gone = kill(*pid, Signal::SIGKILL);
        }
        u32::try_from(members.len()).unwrap_or(u32::MAX)
    }

    /// Kills the command and its descendants. If no process was left to kill, removes the cgroup
    /// and returns `true`.
    pub fn destroy(&self) -> bool {
        // A scan without descriptors finds no process.
        let can_scan = make_room();
        let nobody_left = self.kill() == 0 && can_scan;
        if let Some(cgroup) = self.cgroup.as_ref().filter(|_| nobody_left) {
            // Even if the removal fails, the next user of this name finds the cgroup empty.
            let _gone = cgroup.remove();
        }
        nobody_left
    }

    /// Like `destroy`, for a keeper that has no descendants: kills only the processes in the
    /// cgroup.
    pub(crate) fn destroy_cgroup(&self) -> bool {
        Self::new(None, self.cgroup.clone()).destroy()
    }

    fn walk_descendants(&self, visit: impl FnMut(Pid)) {
        if let Some(keeper) = self.keeper {
            walk(keeper, visit);
        }
    }

    fn pids_in_cgroup(&self) -> BTreeSet<Pid> {
        let cgroup = self.cgroup.iter();
        cgroup.flat_map(Cgroup::processes).collect()
    }
}
