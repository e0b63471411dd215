//! Runs one attempt of a health check's program, in a process that the service starts for it.
//!
//! ```text
//!   service ──socket──► this process ──► check program ──► descendants …
//!                       in the resource's cgroup, as the resource's user
//! ```
//!
//! The socket is standard input, and carries one JSON line in each direction. All descendants are
//! killed when the program exits, when its time is up, or when the service closes the socket. The
//! monitor takes no part, so checks also work under the monitor of an earlier version.

use crate::kinds::{Place, Trouble, unit};
use crate::launch::Launch;
use crate::monitor::output::TAIL_BYTES;
use crate::monitor::outside::enter_cgroup_of;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use quorum_arbiter::host::now;
use quorum_arbiter::keeper::{Family, default_sigchld, unblock_signals};
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Content;
use quorum_host::process::children::describe_exit;
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

/// The hidden first argument that makes a program run one check.
pub const ROLE: &str = "keep-check";

/// Maximum length of a task or a reply, in bytes.
pub const LINE_BYTES_MAX: u64 = 512 * 1024;

/// The service's request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Task {
    /// The check's command line.
    pub command: String,
    /// The program's time limit.
    pub timeout: Duration,
    /// The checked resource.
    pub place: Place,
    /// The socket of the node's common monitor.
    pub monitor: PathBuf,
    /// The monitor's name for the resource.
    pub name: String,
}

/// The result of a task.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The program exited with status 0.
    Passed,
    /// The program failed.
    Failed {
        /// The reason, which contains none of the output.
        why: String,
        /// The end of standard output and standard error combined.
        output: String,
    },
    /// The program could not be run, for this reason.
    NotRun(String),
}

/// Finds an executable by its absolute path, or by its name in this process's `PATH`.
pub fn locate(program: &str) -> Result<PathBuf, Trouble> {
    quorum_host::tools::locate_executable(program).ok_or_else(|| {
        let program = Content::Command.harmless_part(program);
        Trouble(format!(
            "the check program {program} is missing or not executable"
        ))
    })
}

/// Serves one task. Call this on the main thread of a dedicated process.
///
/// # Errors
/// Fails if standard input is not a service's socket.
pub fn serve() -> io::Result<()> {
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut line = String::new();
    BufReader::new((&socket).take(LINE_BYTES_MAX)).read_line(&mut line)?;
    let task: Task = serde_json::from_str(&line)?;
    let reply = prepare(&task).and_then(|command| {
        run(command, task.timeout, &socket)
            .map_err(|why| Trouble(format!("cannot run the check program: {why}")))
    });
    let reply = reply.unwrap_or_else(|why| Reply::NotRun(why.0));
    let family = Family::new(Some(Pid::this()), None);
    family.kill();
    // Reply before reaping, because a process that hangs in the kernel outlasts SIGKILL.
    let _cancelled = writeln!(socket, "{}", serde_json::to_string(&reply)?);
    while waitpid(None, None) != Err(Errno::ECHILD) {
        family.kill();
    }
    Ok(())
}

/// Moves this process into the resource's cgroup and account, and builds the command.
fn prepare(task: &Task) -> Result<Command, Trouble> {
    let words = shlex::split(&task.command).unwrap_or_default();
    let (program, arguments) = words
        .split_first()
        .ok_or_else(|| Trouble("cannot parse the check's command line".into()))?;
    let place = &task.place;
    let mut command = Command::new(locate(program)?);
    command.args(arguments).current_dir("/").process_group(0);
    command.env_remove("NOTIFY_SOCKET").envs([
        ("QCTL_CLUSTER", &place.cluster),
        ("QCTL_NODE", &place.node),
        ("QCTL_GROUP", &place.group),
        ("QCTL_RESOURCE", &place.resource),
    ]);
    command.envs(crate::kinds::instance_variable(&place.group));
    enter_cgroup_of(&task.monitor, &task.name)
        .map_err(|why| Trouble(format!("cannot enter the resource's cgroup: {why}")))?;
    if TypeFacts::of(&place.kind).is_systemd_unit() {
        let name = place.parameters.get("unit").map_or("", String::as_str);
        if let Some(account) = unit::account_of(name)? {
            account.enter(&mut command)?;
        }
    } else {
        Launch::of(&place.parameters).apply(&mut command, place.secrets.as_deref())?;
    }
    Ok(command)
}

/// Runs the command until it exits, its time is up or the service closes the socket.
fn run(mut command: Command, timeout: Duration, service: &UnixStream) -> io::Result<Reply> {
    nix::sys::prctl::set_child_subreaper(true)?;
    default_sigchld()?;
    let signals = SigSet::from(Signal::SIGCHLD);
    signals.thread_block()?;
    let exits = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;
    // `command` keeps the writing end open, so the pipe is readable only when it has data.
    let (mut pipe, writer) = io::pipe()?;
    command
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    unblock_signals(&mut command);
    let mut child = command.spawn()?;
    let deadline = now() + timeout;
    // One read of this size empties a pipe.
    let (mut chunk, mut tail) = (vec![0; 64 * 1024], Vec::new());
    let why = loop {
        let status = child.try_wait()?;
        let left = status.map_or(deadline.saturating_since(now()), |_| Duration::ZERO);
        let mut polled = [pipe.as_fd(), service.as_fd(), exits.as_fd()]
            .map(|descriptor| PollFd::new(descriptor, PollFlags::POLLIN));
        match poll(
            &mut polled,
            PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX),
        ) {
            Err(Errno::EINTR) => continue,
            other => other?,
        };
        let [has_output, is_cancelled, _] = polled.map(|one| one.any() == Some(true));
        exits.read_signal()?;
        if has_output {
            let count = pipe.read(&mut chunk)?;
            tail.extend_from_slice(&chunk[..count]);
            tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
        }
        match status {
            Some(status) if status.success() => return Ok(Reply::Passed),
            Some(status) => break format!("the program {}", describe_exit(status)),
            None if is_cancelled => return Err(Errno::ECANCELED.into()),
            None if left.is_zero() => break format!("the program did not exit within {timeout:?}"),
            None => {}
        }
    };
    let output = String::from_utf8_lossy(&tail).into_owned();
    Ok(Reply::Failed { why, output })
}
