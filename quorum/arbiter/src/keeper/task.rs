//! Runs one short program under a keeper that kills it at a deadline, and collects its output.
//!
//! Unlike [`SupervisedCommand`](super::SupervisedCommand), this does not make the caller a child
//! subreaper, so it suits a process that has other children, such as the cluster service.

use super::deadline::Deadline;
use super::message::{DEADLINE_EXPIRED_ERRNO, Report, nanoseconds};
use super::{ROLE, SpawnedChild};
use crate::host::now;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use quorum_host::process::children::memory_file;
use quorum_host::process::pre_exec::{begin_session, pass_descriptors};
use quorum_protocol::Instant;
use std::fs::File;
use std::io::{self, Read};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Maximum number of bytes that are kept of each output stream. The rest is discarded.
pub const OUTPUT_BYTES_MAX: usize = 256 * 1024;

/// Longest interval between two checks for a timeout or a cancellation, in milliseconds.
const POLL_INTERVAL_MS: u8 = 50;

/// A program to run.
pub struct Task<'a> {
    /// The executable that acts as the keeper.
    pub keeper: &'a Path,
    /// The program.
    pub program: &'a Path,
    /// The program's arguments.
    pub arguments: &'a [String],
    /// Variables to add to the program's environment.
    pub environment: &'a [(&'a str, &'a str)],
    /// The program's standard input.
    pub input: &'a [u8],
    /// The program's time limit.
    pub timeout: Duration,
    /// A lease at whose end the keeper kills the program, even if this process hangs.
    pub lease: Option<&'a Deadline>,
    /// A flag with which another thread has the program killed.
    pub cancelled: &'a AtomicBool,
}

/// How a task ended. None of its processes is left.
#[derive(Debug)]
pub enum Ending {
    /// The program exited.
    Exited {
        /// The exit status, or 128 + n after signal n.
        status: u8,
        /// The beginning of standard output.
        stdout: Vec<u8>,
        /// The beginning of standard error.
        stderr: Vec<u8>,
    },
    /// The program exceeded its time limit.
    TimedOut,
    /// The lease ended, the task was cancelled, or the keeper died.
    Interrupted,
}

impl Task<'_> {
    /// Runs the program, and blocks until it and its descendants are gone.
    ///
    /// # Errors
    /// Fails if the keeper or the program cannot be started.
    pub fn run(&self) -> io::Result<Ending> {
        let until = now() + self.timeout;
        let (channel, theirs) = UnixStream::pair()?;
        let ((stdout, stdout_writer), (stderr, stderr_writer)) = (io::pipe()?, io::pipe()?);
        let streams: [OwnedFd; 3] = [channel.try_clone()?.into(), stdout.into(), stderr.into()];
        let mut command = self.keeper_command(theirs, until)?;
        let mut keeper = SpawnedChild::start(command.stdout(stdout_writer).stderr(stderr_writer))?;
        // The command holds the keeper's ends of the streams, which must close when it exits.
        drop(command);
        let must_end = || now() >= until || self.cancelled.load(Ordering::Relaxed);
        let output = read_until_keeper_exits(streams.map(File::from), || {
            if must_end() {
                // A keeper kills its command when its parent's end closes.
                let _closed = channel.shutdown(Shutdown::Write);
            }
        });
        drop(channel);
        keeper.wait()?;
        match interpret(output?)? {
            Ending::Exited { status: 128.., .. } | Ending::Interrupted if now() >= until => {
                Ok(Ending::TimedOut)
            }
            Ending::Exited { status: 128.., .. } if must_end() => Ok(Ending::Interrupted),
            ending @ (Ending::Exited { .. } | Ending::TimedOut | Ending::Interrupted) => Ok(ending),
        }
    }

    fn keeper_command(&self, channel: UnixStream, until: Instant) -> io::Result<Command> {
        let mut command = Command::new(self.keeper);
        command.arg0("cmd-keeper").args([ROLE, "--loss-grace-ns=0"]);
        command.arg(format!("--channel={}", channel.as_raw_fd()));
        let mut descriptors = vec![channel.into()];
        if let Some(lease) = self.lease {
            let shared = lease.share()?;
            command.args([
                "--until-ns=0",
                &format!("--deadline={}", shared.as_raw_fd()),
            ]);
            descriptors.push(shared);
        } else {
            let until_ns = nanoseconds(until.elapsed_since_zero());
            command.arg(format!("--until-ns={until_ns}"));
        }
        command.args(["--directory=/", "--"]).arg(self.program);
        command.args(self.arguments);
        command.envs(self.environment.iter().copied());
        command
            .env_remove("NOTIFY_SOCKET")
            .stdin(memory_file(self.input)?);
        pass_descriptors(&mut command, descriptors);
        begin_session(&mut command);
        Ok(command)
    }
}

/// Reads the streams until the first one, the keeper's channel, ends. Calls `tick` regularly.
fn read_until_keeper_exits(streams: [File; 3], tick: impl Fn()) -> io::Result<[Vec<u8>; 3]> {
    let mut kept = [const { Vec::new() }; 3];
    // One read of this size empties a pipe.
    let mut chunk = vec![0; 64 * 1024];
    let mut is_open = true;
    while is_open {
        tick();
        // The keeper holds all three streams, so none ends long before the channel.
        let mut polled =
            (streams.each_ref()).map(|one| PollFd::new(one.as_fd(), PollFlags::POLLIN));
        match poll(&mut polled, POLL_INTERVAL_MS) {
            Err(Errno::EINTR) => continue,
            other => other?,
        };
        for (index, mut stream) in streams.iter().enumerate() {
            if polled[index].any() == Some(true) {
                let count = stream.read(&mut chunk)?;
                is_open &= index > 0 || count > 0;
                kept[index].extend_from_slice(&chunk[..count]);
                kept[index].truncate(OUTPUT_BYTES_MAX);
            }
        }
    }
    Ok(kept)
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other reports do not affect the result"
)]
fn interpret([reports, stdout, stderr]: [Vec<u8>; 3]) -> io::Result<Ending> {
    let mut group = None;
    for report in String::from_utf8_lossy(&reports)
        .lines()
        .filter_map(Report::parse)
    {
        match report {
            Report::Started { pid } => group = Some(Pid::from_raw(pid)),
            // The exit status of a program that has received SIGTERM means nothing.
            Report::Terminating { .. }
            | Report::NotStarted {
                errno: DEADLINE_EXPIRED_ERRNO,
            } => {
                return Ok(Ending::Interrupted);
            }
            Report::NotStarted { errno } => return Err(io::Error::from_raw_os_error(errno)),
            Report::Ended { status } => {
                return Ok(Ending::Exited {
                    status,
                    stdout,
                    stderr,
                });
            }
            _ => {}
        }
    }
    // The keeper died. The kernel has killed the program, but not its children.
    if let Some(group) = group {
        let _gone = killpg(group, Signal::SIGKILL);
    }
    Ok(Ending::Interrupted)
}
