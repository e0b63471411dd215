//! Identifies processes, and reads the states of their threads.

use nix::unistd::Pid;
use quorum_host::proc::Stat;
use serde::{Deserialize, Serialize};

/// A process, as opposed to a later one with the same PID. An older process sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Process {
    /// When the process started, in clock ticks since boot.
    start_ticks: u64,
    pid: i32,
}

impl Process {
    /// Identifies the process that has this PID now.
    #[must_use]
    pub fn of(pid: Pid) -> Option<Self> {
        Some(Self {
            start_ticks: Stat::of(pid)?.start_ticks,
            pid: pid.as_raw(),
        })
    }

    /// Returns the PID, unless the process has been reaped.
    #[must_use]
    pub fn pid(self) -> Option<Pid> {
        let pid = Pid::from_raw(self.pid);
        (Self::of(pid) == Some(self)).then_some(pid)
    }
}

/// A thread's scheduler state, simplified.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ThreadState {
    /// Running or runnable.
    Running,
    /// In interruptible sleep.
    Sleeping,
    /// Stopped by a signal.
    Stopped,
    /// Waiting in the kernel for a device. Signals are delivered only afterwards.
    Uninterruptible,
    /// Dead or a zombie.
    Exited,
}

/// Returns the state of each thread of a process, or nothing if the process is gone.
pub(super) fn thread_states(pid: Pid) -> Vec<ThreadState> {
    let state = |stat: Stat| match stat.state {
        'R' => ThreadState::Running,
        'T' | 't' => ThreadState::Stopped,
        'D' => ThreadState::Uninterruptible,
        'Z' | 'X' | 'x' => ThreadState::Exited,
        _ => ThreadState::Sleeping,
    };
    Stat::of_threads(pid).map(state).collect()
}
