//! Runs a subprocess to completion, and kills it and its descendants on timeout.
//!
//! The subprocess may deliberately leave a daemon running, which may keep the output pipes open.
//! This process drains the pipes for as long as it lives, because the daemon would otherwise block
//! or die.

use super::{Outcome, Place, Trouble};
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use quorum_arbiter::keeper::{SpawnedChild, unblock_signals};
use quorum_arbiter::process::threads::ReservedThread;
use quorum_host::process::children;
use std::ffi::OsStr;
use std::io::{self, ErrorKind, PipeReader, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

pub(super) use quorum_host::tools::SEARCH_PATH;

/// Number of trailing bytes of standard error that are kept.
const STDERR_BYTES_MAX: usize = 8 << 10;

/// The size of one read, and the limit on output read after the exit, in bytes.
const READ_CHUNK_BYTES: usize = 16 << 10;
const FINAL_OUTPUT_MAX: usize = 4 << 20;

/// Time within which a killed process exits, unless it is blocked in the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval between reports that the subprocess is still running, for callers that do not know its
/// timeout.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// A callback that observes a running subprocess.
pub(super) type Observer<'a> = dyn FnMut(Activity<'_>) -> Result<TimeoutAction, Trouble> + 'a;

/// A program with its input and timeout.
pub(super) struct Subprocess {
    command: Command,
    input: Vec<u8>,
    /// The directory with the resource's secrets.
    secrets: Option<std::path::PathBuf>,
    within: Duration,
}

/// The result of a subprocess that has exited.
#[derive(Debug)]
pub(super) struct ExitedProcess {
    /// The exit status, or 128 + n after signal n.
    pub(super) status: i32,
    /// The tail of standard error.
    pub(super) errors: String,
}

/// An event from a running subprocess.
#[derive(Clone, Copy, Debug)]
pub(super) enum Activity<'a> {
    /// Bytes from standard output.
    Output(&'a [u8]),
    /// The subprocess is still running after this time.
    StillRunning(Duration),
}

/// The effect of an event on the timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeoutAction {
    /// The timeout keeps running.
    Keep,
    /// The timeout starts again.
    Restart,
}

impl Subprocess {
    /// Prepares to run `program` for the resource at `place`, with the timeout `within`.
    pub(super) fn new(program: &OsStr, place: &Place, within: Duration) -> Self {
        let mut command = Command::new(program);
        command
            .env_clear()
            .env("PATH", SEARCH_PATH)
            .env("LANG", "C")
            .env("HOME", "/root")
            .env("QCTL_CLUSTER", &place.cluster)
            .env("QCTL_NODE", &place.node)
            .env("QCTL_GROUP", &place.group)
            .envs(super::instance_variable(&place.group))
            .env("QCTL_RESOURCE", &place.resource)
            .current_dir("/")
            .process_group(0);
        if let Some(folder) = quorum_arbiter::host::host_files() {
            // A simulated host has its own versions of the tools that would change the real one.
            command.env("PATH", format!("{}/bin:{SEARCH_PATH}", folder.display()));
            command.env(quorum_arbiter::host::places::HOST_FILES, folder);
        }
        unblock_signals(&mut command);
        Self {
            command,
            input: Vec::new(),
            secrets: place.secrets.clone(),
            within,
        }
    }

    /// Returns the command, for setting arguments and environment variables.
    pub(super) fn command(&mut self) -> &mut Command {
        &mut self.command
    }

    /// Sets the contents of standard input.
    pub(super) fn with_input(mut self, input: Vec<u8>) -> Self {
        self.input = input;
        self
    }

    /// Runs the subprocess. `observer` receives its events, and can kill it by returning an error.
    pub(super) fn run(mut self, observer: &mut Observer<'_>) -> Result<ExitedProcess, Trouble> {
        // A late cleanup must still run after the service has removed the directory.
        if let Some(directory) = self.secrets.as_deref().filter(|path| path.exists()) {
            self.command.envs(crate::secrets::environment(directory)?);
        }
        let name = self.command.get_program().display().to_string();
        let cannot = |error: io::Error| Trouble(format!("cannot run {name}: {error}"));
        let (out, their_out) = io::pipe().map_err(cannot)?;
        let (err, their_err) = io::pipe().map_err(cannot)?;
        let input = match self.input.as_slice() {
            [] => Stdio::null(),
            bytes => children::memory_file(bytes).map_err(cannot)?.into(),
        };
        self.command
            .stdin(input)
            .stdout(their_out)
            .stderr(their_err);
        let mut running = RunningProcess::start(&mut self.command, out, err).map_err(cannot)?;
        // The `Command` holds the write ends of the pipes.
        drop(self.command);
        let begun = Instant::now();
        let mut until = begun + self.within;
        let mut next_report = begun + PROGRESS_INTERVAL;
        while running.is_alive() {
            let now = Instant::now();
            if now >= until {
                let seconds = self.within.as_secs_f64();
                let late = format!("{name} took longer than {seconds} s and was killed");
                return Err(running.kill(late));
            }
            let action = if now < next_report {
                running.wait(until.min(next_report) - now).map_err(cannot)?;
                running.read_output(observer, READ_CHUNK_BYTES)
            } else {
                next_report = now + PROGRESS_INTERVAL;
                observer(Activity::StillRunning(now - begun))
            };
            match action {
                Ok(TimeoutAction::Keep) => {}
                Ok(TimeoutAction::Restart) => until = Instant::now() + self.within,
                Err(Trouble(why)) => return Err(running.kill(why)),
            }
        }
        let final_output = running.read_output(observer, FINAL_OUTPUT_MAX);
        let ended = running.end().map_err(cannot)?;
        final_output.map(|_heard| ended)
    }
}

struct RunningProcess {
    child: SpawnedChild,
    /// A pipe that is closed when the child has exited but is not yet reaped.
    exit_pipe: Option<PipeReader>,
    out: Option<PipeReader>,
    err: Option<PipeReader>,
    errors: Vec<u8>,
}

impl RunningProcess {
    fn start(command: &mut Command, out: PipeReader, err: PipeReader) -> io::Result<Self> {
        for pipe in [&out, &err] {
            fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }
        let (exit_pipe, pipe_end) = io::pipe()?;
        let waiter = ReservedThread::new("subprocess")?;
        let child = SpawnedChild::start(command)?;
        let pid = child.pid();
        waiter.run(move || {
            let ended = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
            while waitid(Id::Pid(pid), ended) == Err(Errno::EINTR) {}
            drop(pipe_end);
        });
        Ok(Self {
            child,
            exit_pipe: Some(exit_pipe),
            out: Some(out),
            err: Some(err),
            errors: Vec::new(),
        })
    }

    fn is_alive(&self) -> bool {
        self.exit_pipe.is_some()
    }

    /// Waits for output, the child's exit or the timeout.
    fn wait(&mut self, left: Duration) -> io::Result<()> {
        let pipes = [&self.exit_pipe, &self.out, &self.err];
        let open = pipes.into_iter().flatten().map(AsFd::as_fd);
        let mut polled: Vec<PollFd<'_>> = open.map(readable_poll_fd).collect();
        // Round up, because a zero timeout would spin.
        let left = left + Duration::from_millis(1);
        let left = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
        match poll(&mut polled, left) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
        let has_ended = polled
            .first()
            .is_some_and(|pipe_end| pipe_end.any() == Some(true));
        if has_ended && self.is_alive() {
            self.exit_pipe = None;
        }
        Ok(())
    }

    /// Reads pending output, up to about `most` bytes per pipe.
    fn read_output(
        &mut self,
        observer: &mut Observer<'_>,
        most: usize,
    ) -> Result<TimeoutAction, Trouble> {
        let mut action = TimeoutAction::Keep;
        let mut trouble = None;
        read(
            &mut self.out,
            most,
            &mut |chunk| match observer(Activity::Output(chunk)) {
                Ok(TimeoutAction::Keep) => true,
                Ok(TimeoutAction::Restart) => {
                    action = TimeoutAction::Restart;
                    true
                }
                Err(error) => {
                    trouble = Some(error);
                    false
                }
            },
        );
        let errors = &mut self.errors;
        read(&mut self.err, most, &mut |chunk| {
            errors.extend_from_slice(chunk);
            let too_much = errors.len().saturating_sub(STDERR_BYTES_MAX);
            errors.drain(..too_much);
            true
        });
        trouble.map_or(Ok(action), Err)
    }

    /// Kills the child and its descendants. Returns `why` as an error, noting if the child hangs.
    fn kill(self, why: String) -> Trouble {
        let root = self.child.pid();
        Trouble(if children::kill(self.child, KILL_TIMEOUT) {
            why
        } else {
            format!("{why}, but process {root} is stuck in the kernel")
        })
    }

    fn end(mut self) -> io::Result<ExitedProcess> {
        let status = self.child.wait()?;
        for left in [self.out, self.err].into_iter().flatten() {
            drain_in_background(left)?;
        }
        let signal = status.signal().unwrap_or_default();
        Ok(ExitedProcess {
            status: status.code().unwrap_or(128 + signal),
            errors: String::from_utf8_lossy(&self.errors).into_owned(),
        })
    }
}

fn readable_poll_fd(pipe: BorrowedFd<'_>) -> PollFd<'_> {
    PollFd::new(pipe, PollFlags::POLLIN)
}

/// Reads up to about `most` available bytes, or until `take` returns `false`. Sets `pipe` to `None`
/// at the end of the stream.
fn read(pipe: &mut Option<PipeReader>, most: usize, take: &mut dyn FnMut(&[u8]) -> bool) {
    let mut chunk = [0; READ_CHUNK_BYTES];
    let mut taken = 0;
    while let Some(open) = pipe.as_mut().filter(|_| taken < most) {
        match open.read(&mut chunk) {
            Ok(0) => *pipe = None,
            Ok(length) => {
                taken += length;
                if !take(&chunk[..length]) {
                    return;
                }
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return,
            Err(_) => *pipe = None,
        }
    }
}

/// Drains a pipe whose write end another process has kept open.
fn drain_in_background(mut pipe: PipeReader) -> io::Result<()> {
    fcntl(&pipe, FcntlArg::F_SETFL(OFlag::empty()))?;
    let read_on = move || io::copy(&mut pipe, &mut io::sink());
    thread::Builder::new().stack_size(64 << 10).spawn(read_on)?;
    Ok(())
}

/// Returns the last non-blank line.
pub(super) fn last_line(text: &str) -> Option<&str> {
    text.lines().map(str::trim).rfind(|line| !line.is_empty())
}

/// Splits a stream of chunks into lines of bounded length.
#[derive(Default)]
pub(super) struct Lines {
    partial: Vec<u8>,
}

impl Lines {
    /// Maximum line length in bytes.
    pub(super) const BYTES_MAX: usize = 64 << 10;

    /// Appends a chunk, and passes each completed line to `line`.
    pub(super) fn push_chunk(
        &mut self,
        piece: &[u8],
        line: &mut dyn FnMut(&[u8]) -> Outcome,
    ) -> Outcome {
        let mut parts = piece.split(|byte| *byte == b'\n').peekable();
        while let Some(part) = parts.next() {
            if self.partial.len() + part.len() > Self::BYTES_MAX {
                let most = Self::BYTES_MAX;
                return Err(Trouble(format!("an output line exceeds {most} bytes")));
            }
            self.partial.extend_from_slice(part);
            if parts.peek().is_some() {
                line(&std::mem::take(&mut self.partial))?;
            }
        }
        Ok(())
    }

    /// Passes the final, unterminated line to `line`.
    pub(super) fn flush_last_line(self, line: &mut dyn FnMut(&[u8]) -> Outcome) -> Outcome {
        line(&self.partial)
    }
}
