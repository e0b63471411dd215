//! Runs a child with a time limit, after which it is killed with its descendants.
//!
//! Waiting needs no thread, and a child that hangs in the kernel does not hold up the caller.
//! Nothing reads a pipe meanwhile, so input and output go through a [`memory_file`].

use super::pre_exec::unblock_signals;
use super::spawned::SpawnedChild;
use crate::proc::descendants;
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::signal::{self, Signal};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Output};
use std::time::{Duration, Instant};

/// The time limit of a system tool that usually exits at once.
pub const TOOL_TIMEOUT: Duration = Duration::from_mins(2);

/// Time within which a killed child exits, unless it is blocked in the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of passes over the descendants, since one can fork while another is dying.
const KILL_PASSES: u32 = 3;
/// Bounds of the pause between two polls, which grows with the time waited.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(20);

const OUTPUT_BYTES_MAX: usize = 16 << 20;
/// Maximum length of a tool's message in an error, in characters.
const MESSAGE_CHARS_MAX: usize = 160;

/// Runs a tool, and returns its standard output. If it fails, the error has its first message.
pub fn run(command: &mut Command, timeout: Duration) -> io::Result<Vec<u8>> {
    let output = output(command, b"", timeout)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let first_line = stderr.chars().take_while(|c| !c.is_control());
    let message: String = first_line.take(MESSAGE_CHARS_MAX).collect();
    let (name, exit) = (
        command.get_program().display(),
        describe_exit(output.status),
    );
    Err(io::Error::other(format!("{name} {exit}: {message}")))
}

/// Like [`status`], with this standard input. Collects both outputs.
pub fn output(command: &mut Command, input: &[u8], timeout: Duration) -> io::Result<Output> {
    let (stdout, stderr) = (memory_file(b"")?, memory_file(b"")?);
    command.stdin(memory_file(input)?);
    command
        .stdout(stdout.try_clone()?)
        .stderr(stderr.try_clone()?);
    Ok(Output {
        status: status(command, timeout)?,
        stdout: contents(&stdout)?,
        stderr: contents(&stderr)?,
    })
}

/// Runs a command until it exits. After `timeout`, fails with [`io::ErrorKind::TimedOut`].
pub fn status(command: &mut Command, timeout: Duration) -> io::Result<ExitStatus> {
    let name = command.get_program().display().to_string();
    let late = || {
        let why = format!("{name} timed out after {timeout:?} and was killed");
        Err(io::Error::new(io::ErrorKind::TimedOut, why))
    };
    let status = watched(command, timeout, late)?;
    status.map_err(|why| io::Error::new(why.kind(), format!("cannot run {name}: {why}")))
}

/// Runs a command, and calls `watch` after each `interval`. An error from `watch` kills it.
pub fn watched<E>(
    command: &mut Command,
    interval: Duration,
    mut watch: impl FnMut() -> Result<(), E>,
) -> Result<io::Result<ExitStatus>, E> {
    unblock_signals(command);
    let mut child = match SpawnedChild::start(command.env_remove("NOTIFY_SOCKET")) {
        Ok(child) => child,
        Err(why) => return Ok(Err(why)),
    };
    while !exits_within(child.pid(), interval) {
        if let Err(why) = watch() {
            kill(child, KILL_TIMEOUT);
            return Err(why);
        }
    }
    Ok(child.wait())
}

/// Kills a child, its descendants and its process group. Returns whether the child has exited
/// within `timeout`.
pub fn kill(mut child: SpawnedChild, timeout: Duration) -> bool {
    let root = child.pid();
    // Stop the group first, so that no process reacts to the death of another.
    let _leads_no_group = signal::killpg(root, Signal::SIGSTOP);
    let _gone = signal::kill(root, Signal::SIGSTOP);
    for pid in (0..KILL_PASSES).flat_map(|_| descendants(root)) {
        let _gone = signal::kill(pid, Signal::SIGKILL);
    }
    let _leads_no_group = signal::killpg(root, Signal::SIGKILL);
    child.kill();
    let has_exited = exits_within(root, timeout);
    if has_exited {
        let _killed = child.wait();
    } else {
        // Without a thread, the child stays a zombie until this process exits.
        let _reaper = std::thread::Builder::new()
            .name("reaper".into())
            .spawn(move || child.wait());
    }
    has_exited
}

/// Creates a file for a child's input or output. Unlike a pipe, it blocks neither side.
pub fn memory_file(bytes: &[u8]) -> io::Result<File> {
    let file = File::from(memfd_create(c"stream", MFdFlags::MFD_CLOEXEC)?);
    file.write_all_at(bytes, 0)?;
    Ok(file)
}

/// Returns all that a child has written to a [`memory_file`].
pub fn contents(file: &File) -> io::Result<Vec<u8>> {
    let length = usize::try_from(file.metadata()?.len()).ok();
    let length = length.filter(|length| *length <= OUTPUT_BYTES_MAX);
    let mut bytes = vec![0; length.ok_or(io::ErrorKind::FileTooLarge)?];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Describes how a process ended, as the predicate of a sentence.
#[must_use]
pub fn describe_exit(status: ExitStatus) -> String {
    match status.signal() {
        Some(signal) => format!("was killed by signal {signal}"),
        None => format!("exited with status {}", status.code().unwrap_or_default()),
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn streams_larger_than_a_pipe_block_nobody() {
        let input = vec![7; 1 << 20];
        let copied = output(&mut shell("cat"), &input, TOOL_TIMEOUT).unwrap();
        assert!(copied.stdout == input);
    }

    #[test]
    fn error_names_the_tool_and_the_cause() {
        let failed = run(&mut shell("echo no >&2; exit 3"), TOOL_TIMEOUT).unwrap_err();
        assert_eq!(failed.to_string(), "sh exited with status 3: no");
        let late = run(&mut shell("exec sleep 1000"), Duration::ZERO).unwrap_err();
        assert_eq!(late.to_string(), "sh timed out after 0ns and was killed");
    }

    #[test]
    fn descendant_in_another_session_is_killed_too() {
        let (reader, writer) = io::pipe().unwrap();
        let mut lines = BufReader::new(reader).lines();
        let mut command = shell("setsid sh -c 'echo up; exec sleep 1000' & wait");
        let ended = watched(command.stdout(writer), Duration::ZERO, || Err(lines.next()));
        assert_eq!(ended.unwrap_err().unwrap().unwrap(), "up");
        drop(command);
        // The pipe ends when its last writer is gone.
        assert!(lines.next().is_none());
    }
}
