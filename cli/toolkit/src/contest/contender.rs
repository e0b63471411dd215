//! One contender: a `qctl arbitrate` process and its output.

use super::{ContestMessage, SentCommandKind};
use crate::arbitrate::record::Record;
use crate::common::exit::{Exit, Failure, FailureDocument};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::keeper::die_with_parent;
use quorum_arbiter::process::process_name::own_program;
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::mpsc::SyncSender;
use std::thread::JoinHandle;

/// What `--trace` prints for TEST UNIT READY.
const TRACE_OF_TEST_UNIT_READY: &str = ": cdb 00 ";

/// Maximum length of a contender's output line, in bytes.
const LINE_MAX: u64 = 1 << 20;

/// How much text is kept to explain a contender's exit, in bytes. The last line may exceed it.
const DIAGNOSTICS_MAX: usize = 1 << 14;

/// The settings with which a contender is started.
pub(crate) struct ContenderConfig<'a> {
    /// The node's number.
    pub(crate) node: u8,
    /// The disk, as this node names it.
    pub(crate) disk: &'a str,
    /// The contender's iSCSI initiator name.
    pub(crate) initiator: &'a str,
    /// The file with the CHAP secrets.
    pub(crate) chap_file: Option<&'a Path>,
    /// The profile's name.
    pub(crate) profile: &'a str,
    /// `pr`, `scsi2` or `auto`.
    pub(crate) mode: &'a str,
    /// The cluster's name.
    pub(crate) cluster: &'a str,
    /// The directory of a simulated host, or `None` to use this host's own files.
    pub(crate) host_files: Option<&'a Path>,
    /// Additional command-line options, which may end with a command.
    pub(crate) options: &'a [String],
    /// Whether to also report every command that the contender sends.
    pub(crate) trace: bool,
}

/// How a contender has ended.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Ending {
    /// The exit code, or `None` if a signal terminated the process.
    pub(crate) code: Option<i32>,
    error: Option<FailureDocument>,
    stderr: String,
}

impl Ending {
    /// Explains an unexpected exit of the contender called `name`.
    pub(crate) fn into_failure(self, name: &str) -> Failure {
        if let Some(error) = self.error {
            return error.into_failure(&format!("{name} has exited"));
        }
        let mut message = match self.code {
            Some(code) => format!("{name} has exited with {code}"),
            None => format!("{name} was killed by a signal"),
        };
        if !self.stderr.is_empty() {
            message = format!("{message}: {}", self.stderr.trim());
        }
        let next = "check that host's system log, then try again";
        Failure::new(Exit::Unknown, message, next)
    }
}

/// A running contender.
pub(crate) struct Contender {
    process: Child,
    incarnation: u32,
    stdout_reader: Option<JoinHandle<Option<FailureDocument>>>,
    stderr_reader: Option<JoinHandle<String>>,
}

impl Contender {
    pub(crate) fn start(
        config: &ContenderConfig<'_>,
        incarnation: u32,
        inbox: &SyncSender<ContestMessage>,
    ) -> io::Result<Self> {
        let node = config.node;
        let mut command = own_program();
        command.arg("--json");
        if config.trace {
            command.arg("--trace");
        }
        command
            .args(["arbitrate", "--wait"])
            .arg(format!("--cluster={}", config.cluster))
            .arg(format!("--node={node}"))
            .arg(format!("--profile={}", config.profile))
            .arg(format!("--mode={}", config.mode))
            .arg(config.disk)
            .env("QCTL_INITIATOR", config.initiator)
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        if let Some(directory) = config.host_files {
            command.arg("--host-files").arg(directory);
        }
        command.args(config.options);
        if let Some(file) = config.chap_file {
            command.env("QCTL_CHAP_FILE", file);
        }
        die_with_parent(&mut command);
        let mut process = command.spawn()?;
        let stderr_reader = process.stderr.take().map(|stderr| {
            let (inbox, trace) = (inbox.clone(), config.trace);
            std::thread::spawn(move || {
                let mut text = String::new();
                if trace {
                    forward_commands(node, stderr, &inbox);
                } else {
                    each_line(stderr, |line| {
                        keep_diagnostics(&mut text, line);
                        true
                    });
                }
                text
            })
        });
        let stdout = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let inbox = inbox.clone();
        let stdout_reader = std::thread::spawn(move || {
            let error = forward_events(stdout, &inbox);
            let _contest_is_over = inbox.send(ContestMessage::Exited(incarnation));
            error
        });
        Ok(Self {
            process,
            incarnation,
            stdout_reader: Some(stdout_reader),
            stderr_reader,
        })
    }

    /// Returns the number that distinguishes this process from the other contender processes.
    pub(crate) const fn incarnation(&self) -> u32 {
        self.incarnation
    }

    /// Returns the process ID.
    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Sends a signal.
    pub(crate) fn signal(&self, signal: Signal) {
        // The process may already have exited.
        let _gone = kill(Pid::from_raw(self.process.id().cast_signed()), signal);
    }

    /// Waits for the process and returns its exit code, or `None` if a signal terminated it.
    pub(crate) fn wait(&mut self) -> Option<i32> {
        self.process.wait().ok()?.code()
    }

    /// Collects a process whose exit has been reported to the inbox.
    pub(crate) fn into_ending(mut self) -> Ending {
        let (stdout, stderr) = (self.stdout_reader.take(), self.stderr_reader.take());
        Ending {
            code: self.wait(),
            error: stdout.and_then(|reader| reader.join().ok()?),
            stderr: stderr
                .and_then(|reader| reader.join().ok())
                .unwrap_or_default(),
        }
    }
}

/// Kills the process, so that no contender outlives the demo or benchmark.
impl Drop for Contender {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}

/// Forwards the events, and returns the error that follows them, if any.
fn forward_events(
    stdout: impl Read,
    inbox: &SyncSender<ContestMessage>,
) -> Option<FailureDocument> {
    let mut rest = String::new();
    each_line(stdout, |line| match serde_json::from_str::<Record>(line) {
        Ok(record) => inbox.send(ContestMessage::Event(Box::new(record))).is_ok(),
        Err(_) => {
            keep_diagnostics(&mut rest, line);
            true
        }
    });
    let document: serde_json::Value = serde_json::from_str(&rest).ok()?;
    FailureDocument::deserialize(document.get("error")?).ok()
}

fn keep_diagnostics(text: &mut String, line: &str) {
    if text.len() < DIAGNOSTICS_MAX {
        text.push_str(line);
    }
}

/// Forwards a message for each command in the `--trace` output.
fn forward_commands(node: u8, stderr: impl Read, inbox: &SyncSender<ContestMessage>) {
    each_line(stderr, |line| {
        // A command's payload follows it on indented lines.
        let sent = match line.contains(TRACE_OF_TEST_UNIT_READY) {
            true => SentCommandKind::TestUnitReady,
            false => SentCommandKind::Other,
        };
        line.starts_with(' ') || inbox.send(ContestMessage::Sent(node, sent)).is_ok()
    });
}

/// Passes each line to `with`, until that returns false or the stream ends.
pub(crate) fn each_line(stream: impl Read, mut with: impl FnMut(&str) -> bool) {
    let mut lines = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        match lines.by_ref().take(LINE_MAX).read_until(b'\n', &mut line) {
            Ok(0) | Err(_) => return,
            Ok(_) if !with(&String::from_utf8_lossy(&line)) => return,
            Ok(_) => {}
        }
    }
}
