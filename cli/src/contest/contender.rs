//! One contender: a `qctl arbitrate` process and its output.

use super::{ContestMessage, SentCommandKind};
use crate::arbitrate::record::Record;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum::keeper::die_with_parent;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::SyncSender;

/// Maximum length of a contender's output line, in bytes.
const LINE_MAX: u64 = 1 << 20;

/// The settings with which a contender is started.
pub(crate) struct ContenderConfig<'a> {
    /// The node's number.
    pub(crate) node: u8,
    /// The disk, as this node names it.
    pub(crate) disk: &'a str,
    /// The contender's iSCSI initiator name.
    pub(crate) initiator: &'a str,
    /// The profile's name.
    pub(crate) profile: &'a str,
    /// `pr`, `scsi2` or `auto`.
    pub(crate) mode: &'a str,
    /// The cluster's name.
    pub(crate) cluster: &'a str,
    /// The directory of a simulated host, or `None` to use this host's own files.
    pub(crate) host_files: Option<&'a Path>,
    /// Additional command-line options.
    pub(crate) options: &'a [String],
    /// Whether to also report every command that the contender sends.
    pub(crate) trace: bool,
}

/// A running contender.
pub(crate) struct Contender {
    process: Child,
    incarnation: u32,
}

impl Contender {
    pub(super) fn start(
        config: &ContenderConfig<'_>,
        incarnation: u32,
        inbox: &SyncSender<ContestMessage>,
    ) -> io::Result<Self> {
        let node = config.node;
        let mut command = Command::new("/proc/self/exe");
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
            .args(config.options)
            .arg(config.disk)
            .env("QCTL_INITIATOR", config.initiator)
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        if let Some(directory) = config.host_files {
            command.arg("--host-files").arg(directory);
        }
        command.stderr(if config.trace {
            Stdio::piped()
        } else {
            Stdio::null()
        });
        die_with_parent(&mut command);
        let mut process = command.spawn()?;
        if let Some(stderr) = process.stderr.take() {
            let inbox = inbox.clone();
            std::thread::spawn(move || forward_commands(node, stderr, &inbox));
        }
        let stdout = process.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let inbox = inbox.clone();
        std::thread::spawn(move || {
            forward_events(stdout, &inbox);
            let _contest_is_over = inbox.send(ContestMessage::Exited(incarnation));
        });
        Ok(Self {
            process,
            incarnation,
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
}

/// Kills the process, so that no contender outlives the demo or benchmark.
impl Drop for Contender {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}

fn forward_events(stdout: impl Read, inbox: &SyncSender<ContestMessage>) {
    each_line(stdout, |line| {
        // Ignore error documents. They are not events, and the exit code reports the same failure.
        match serde_json::from_str::<Record>(line) {
            Ok(record) => inbox.send(ContestMessage::Event(Box::new(record))).is_ok(),
            Err(_) => true,
        }
    });
}

/// Forwards a message for each command in the `--trace` output.
fn forward_commands(node: u8, stderr: impl Read, inbox: &SyncSender<ContestMessage>) {
    each_line(stderr, |line| {
        // A command's payload follows it on indented lines.
        let sent = match crate::compat::traces_test_unit_ready(line) {
            true => SentCommandKind::TestUnitReady,
            false => SentCommandKind::Other,
        };
        line.starts_with(' ') || inbox.send(ContestMessage::Sent(node, sent)).is_ok()
    });
}

fn each_line(stream: impl Read, mut with: impl FnMut(&str) -> bool) {
    let mut lines = BufReader::new(stream);
    loop {
        let mut line = String::new();
        match lines.by_ref().take(LINE_MAX).read_line(&mut line) {
            Ok(0) | Err(_) => return,
            Ok(_) if !with(&line) => return,
            Ok(_) => {}
        }
    }
}
