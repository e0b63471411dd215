//! The two daemons to which the kernel's server turns. Both run in the server's namespaces.

use super::about;
use super::sandbox::{PIPES, PRIVATE, RECORDS};
use crate::kinds::CheckTrigger;
use crate::kinds::standby::tool;
use nix::errno::Errno;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use quorum_arbiter::keeper::SpawnedChild;
use quorum_arbiter::process::threads;
use std::fs::{read_dir, read_link};
use std::io;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// Stores which clients may reclaim locks.
pub(super) const TRACKER: &str = "nfsdcld";

/// Tells the kernel which client may use which export.
pub(super) const MOUNTD: &str = "rpc.mountd";

const READY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A child process, which is killed when this is dropped.
pub(super) struct Daemon {
    name: &'static str,
    child: SpawnedChild,
}

impl Daemon {
    /// Starts `nfsdcld`, and waits until it watches for the kernel.
    pub(super) fn tracker(ring: &CheckTrigger) -> io::Result<Self> {
        let mut command = tool::command(TRACKER);
        command.args([
            "--foreground",
            "--pipefsdir",
            PIPES,
            "--storagedir",
            RECORDS,
        ]);
        Self::start(TRACKER, command, "anon_inode:inotify", ring)
    }

    /// Starts `rpc.mountd`, and waits until it has opened the last of the kernel's channels. Until
    /// then, the kernel would deny requests instead of asking.
    pub(super) fn mountd(ring: &CheckTrigger) -> io::Result<Self> {
        let mut command = tool::command(MOUNTD);
        command.args(["--foreground", "-N", "2", "-N", "3", "-s", PRIVATE]);
        Self::start(MOUNTD, command, "nfsd.fh/channel", ring)
    }

    /// Returns once the daemon has the file `sign` open. The worker's watchdog limits the wait.
    fn start(
        name: &'static str,
        mut command: Command,
        sign: &str,
        ring: &CheckTrigger,
    ) -> io::Result<Self> {
        let child = SpawnedChild::start(&mut command).map_err(about(name))?;
        let (pid, ring) = (child.pid(), Arc::clone(ring));
        let daemon = Self { name, child };
        threads::spawn(name, move || {
            let ended = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
            while waitid(Id::Pid(pid), ended) == Err(Errno::EINTR) {}
            ring();
        })?;
        loop {
            daemon.check()?;
            let files = read_dir(format!("/proc/{pid}/fd")).map_err(about(name))?;
            let mut files = files.filter_map(|file| read_link(file.ok()?.path()).ok());
            if files.any(|file| file.ends_with(sign)) {
                return Ok(daemon);
            }
            std::thread::sleep(READY_POLL_INTERVAL);
        }
    }

    /// Fails if the daemon has exited.
    pub(super) fn check(&self) -> io::Result<()> {
        let ended = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | WaitPidFlag::WNOHANG;
        if waitid(Id::Pid(self.child.pid()), ended)? == WaitStatus::StillAlive {
            return Ok(());
        }
        let text = format!("{} has exited; see the resource's log", self.name);
        Err(io::Error::other(text))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.child.kill();
        let _killed = self.child.wait();
    }
}
