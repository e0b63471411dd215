//! Forks a monitor's keepers from one idle process, so that they share its memory.
//!
//! ```text
//!   monitor ──1. a new channel──► template ──fork──► keeper, a child of the monitor
//!      └──────2. the job, over that channel─────────────┘
//! ```
//!
//! Most of a newly executed keeper's memory is the program's relocated data, which would be locked
//! once for each resource. The monitor cannot be the template, because it has threads.
//!
//! Invariants:
//! * a keeper starts nothing before it has its whole job, so after any error the monitor can
//!   execute another keeper instead;
//! * a running keeper does not depend on the template;
//! * the monitor never waits for a template that is still loading, which needs the system disk.

use super::job_transfer::{receive_descriptors, receive_job, send_descriptors, send_job};
use super::keep::keep_with;
use super::kept::{Job, keeper_command, new_channel};
use crate::host::realtime::{lock_memory, make_thread_preferred};
use crate::process::threads;
use nix::errno::Errno;
use nix::sys::signal::{Signal, killpg};
use nix::sys::socket::{MsgFlags, recv};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::{Pid, setpgid};
use quorum_host::process::pre_exec::{fork_sibling, pass_descriptors, take_inherited_fd};
use quorum_host::process::spawned::SpawnedChild;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The option that makes a keeper process a template. Its value is the socket to the monitor.
const OPTION: &str = "--template=";

/// How long a fork may take before the template is replaced. The monitor is blocked meanwhile.
const FORK_TIMEOUT: Duration = Duration::from_millis(100);

static TEMPLATE: Mutex<Option<Template>> = Mutex::new(None);

/// Starts this process's template. Call it on the main thread of a program that passes the result
/// of [`requested_socket`] to [`serve`].
///
/// # Errors
/// Fails if the process cannot be started.
pub fn start() -> io::Result<()> {
    *template() = Some(Template::start()?);
    Ok(())
}

/// Ends this process's template, if it has one.
pub fn stop() {
    if let Some(mut template) = template().take() {
        template.process.kill();
        let _status = template.process.wait();
    }
}

/// Returns the socket for [`serve`] if these are the arguments of a template.
#[must_use]
pub fn requested_socket(arguments: &[OsString]) -> Option<RawFd> {
    match arguments {
        [_, role, option] if role == super::ROLE => {
            option.to_str()?.strip_prefix(OPTION)?.parse().ok()
        }
        _ => None,
    }
}

/// Forks keepers until the monitor is gone. Also returns in each keeper, when its command has
/// ended. The process must have only one thread.
///
/// # Errors
/// Fails if the system denies a resource, or a job does not arrive whole.
pub fn serve(socket: RawFd) -> io::Result<()> {
    nix::sys::prctl::set_name(c"keeper-template")?;
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
    let mut socket = UnixStream::from(take_inherited_fd(socket)?);
    // The monitor waits for each fork. Keepers inherit neither of these settings.
    let _unprivileged = (lock_memory(), make_thread_preferred());
    let _monitor_is_gone = socket.write_all(&[0]);
    while let Some(channel) = receive_descriptors(&socket).unwrap_or_default().pop() {
        let pid = fork_sibling();
        if pid == Some(0) {
            drop(socket);
            let (arguments, extras) = receive_job(channel.into())?;
            return keep_with(&arguments, extras);
        }
        drop(channel);
        let _monitor_is_gone = socket.write_all(&pid.unwrap_or(0).to_be_bytes());
    }
    Ok(())
}

/// Returns a keeper that has the job, and its channel, or `None` if the caller must execute one.
pub(super) fn fork_keeper(job: &Job) -> Option<(SpawnedChild, UnixStream)> {
    let mut template = template();
    let template = template.as_mut()?;
    let (ours, theirs) = new_channel().ok()?;
    let keeper = SpawnedChild::register(|| template.fork(theirs));
    let keeper = keeper.inspect_err(|_| template.replace()).ok()??;
    if send_job(&ours, job).is_err() {
        discard(keeper);
        return None;
    }
    Some((keeper, ours))
}

struct Template {
    process: SpawnedChild,
    socket: UnixStream,
    is_loaded: bool,
}

impl Template {
    fn start() -> io::Result<Self> {
        let (socket, theirs) = new_channel()?;
        socket.set_read_timeout(Some(FORK_TIMEOUT))?;
        let mut command = keeper_command();
        command.arg(format!("{OPTION}{}", theirs.as_raw_fd()));
        pass_descriptors(&mut command, vec![theirs.into()]);
        Ok(Self {
            process: SpawnedChild::start(&mut command)?,
            socket,
            is_loaded: false,
        })
    }

    /// Returns the new keeper, or `None` if the template is loading or the kernel denies the fork.
    fn fork(&mut self, channel: UnixStream) -> io::Result<Option<Pid>> {
        let greeting = || recv(self.socket.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT);
        if !self.is_loaded && greeting() == Err(Errno::EAGAIN) {
            return Ok(None);
        }
        self.is_loaded = true;
        send_descriptors(&self.socket, &[channel.as_raw_fd()])?;
        let mut reply = [0; 4];
        self.socket.read_exact(&mut reply)?;
        let pid = i32::from_be_bytes(reply);
        let keeper = (pid > 0).then(|| Pid::from_raw(pid));
        keeper.map_or(Ok(()), |pid| setpgid(pid, pid))?;
        Ok(keeper)
    }

    fn replace(&mut self) {
        // If no new template starts, the next request must fail instead of reading a late reply.
        let _closed = self.socket.shutdown(std::net::Shutdown::Both);
        if let Ok(new) = Self::start() {
            discard(std::mem::replace(self, new).process);
        }
    }
}

/// Kills and reaps a child with its process group. A template's group contains any keeper whose PID
/// was reported too late.
fn discard(mut process: SpawnedChild) {
    let group = process.pid();
    let _gone = killpg(group, Signal::SIGKILL);
    let _stays_a_zombie = threads::spawn("reaper", move || {
        let _status = process.wait();
        while waitid(Id::PGid(group), WaitPidFlag::WEXITED).is_ok() {}
    });
}

fn template() -> MutexGuard<'static, Option<Template>> {
    TEMPLATE.lock().unwrap_or_else(PoisonError::into_inner)
}
