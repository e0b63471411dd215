//! Prerequisites for starting an arbitration, and the errors if they are not met.

use crate::arbitrate::signals::Signals;
use crate::common::exit::{Exit, Failure};
use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use quorum_arbiter::arbiter::{LockError, StartError};

/// Blocks the stop and hand-over signals, so that a dedicated thread can wait for them.
pub(in crate::arbitrate) fn block_signals() -> Result<Signals, Failure> {
    Signals::block().map_err(|errno| cannot_start_error(&errno.to_string()))
}

pub(in crate::arbitrate) fn failure_from_start_error(error: &StartError) -> Failure {
    match error {
        StartError::Lock(LockError::Taken { pid, path }) => Failure::new(
            Exit::Conflict,
            error.to_string(),
            match pid {
                // The process has exited, but its descendants still hold the lock.
                Some(pid) if is_process_gone(*pid) => format!(
                    "process {pid} has exited, but its command left processes running; list them with \
                     `fuser -v {}` and stop them first",
                    path.display()
                ),
                Some(_) | None => format!(
                    "a host can run only one arbiter per nexus; stop the other one first, or use \
                     another path. Processes that its command left running also hold the lock; \
                     list them with `fuser -v {}`. If the other one uses a different disk, both \
                     disks report one WWID, as those of two tgt servers do by default; give each \
                     its own on the target",
                    path.display()
                ),
            },
        ),
        StartError::Lock(LockError::File { .. }) => Failure::new(
            Exit::CannotOpen,
            error.to_string(),
            "make the lock directory writable: run as root, or share /run/qctl as qctl-arbitrate@.service does",
        ),
        StartError::Watchdog(_) => Failure::new(
            Exit::Usage,
            error.to_string(),
            "choose a slower --profile, or omit --watchdog",
        ),
        StartError::Host(error) => cannot_start_error(&error.to_string()),
    }
}

fn is_process_gone(pid: u32) -> bool {
    let pid = Pid::from_raw(pid.cast_signed());
    kill(pid, None) == Err(Errno::ESRCH)
}

pub(in crate::arbitrate) fn cannot_start_error(why: &str) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("cannot start: {why}"),
        "check the resource limits of this process (ulimit -a)",
    )
}
