//! Waits for a child, and kills it and its process group if it takes too long.
//!
//! Waiting needs no thread, and a child that hangs in the kernel does not hold up the caller.
//! Nothing reads the child's pipes meanwhile, so an output of unknown size must go to a file.

use super::threads;
use crate::keeper::SpawnedChild;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use std::io;
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

/// Time within which a killed child exits, unless it is blocked in the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// Bounds of the pause between two polls, which grows with the time waited.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Returns the child's status, or `None` if it was killed after `timeout`.
pub fn wait_within(mut child: Child, timeout: Duration) -> io::Result<Option<ExitStatus>> {
    let pid = Pid::from_raw(child.id().cast_signed());
    if exits_within(pid, timeout) {
        return child.wait().map(Some);
    }
    kill_and_reap(pid, move || child.wait());
    Ok(None)
}

/// Calls `watch` after each `interval` until the child exits. An error from `watch` kills it.
pub fn wait_watched<E>(
    mut child: SpawnedChild,
    interval: Duration,
    mut watch: impl FnMut() -> Result<(), E>,
) -> Result<io::Result<ExitStatus>, E> {
    while !exits_within(child.pid(), interval) {
        if let Err(why) = watch() {
            kill_and_reap(child.pid(), move || child.wait());
            return Err(why);
        }
    }
    Ok(child.wait())
}

/// Waits without reaping, so that the PID stays valid. Reaping then reports any error.
fn exits_within(child: Pid, timeout: Duration) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | WaitPidFlag::WNOHANG;
    let began = Instant::now();
    while waitid(Id::Pid(child), flags) == Ok(WaitStatus::StillAlive) {
        if began.elapsed() >= timeout {
            return false;
        }
        std::thread::sleep((began.elapsed() / 16).clamp(PAUSE_MIN, PAUSE_MAX));
    }
    true
}

fn kill_and_reap(child: Pid, reap: impl FnOnce() -> io::Result<ExitStatus> + Send + 'static) {
    let _leads_no_group = killpg(child, Signal::SIGKILL);
    let _gone = kill(child, Signal::SIGKILL);
    if exits_within(child, KILL_TIMEOUT) {
        let _killed = reap();
    } else {
        // Without a thread, the child stays a zombie until this process exits.
        let _reaper = threads::spawn("reaper", reap);
    }
}
