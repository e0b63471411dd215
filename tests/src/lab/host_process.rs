//! Runs our programs on the host, to act as another cluster node while the whole guest is paused.
//!
//! Invariants: no process outlives its test case, and every wait has a timeout.

use ::tests::protocol::{Ended, at_path};
use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::keeper::die_with_parent;
use serde_json::Value;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::sleep;
use std::time::{Duration, Instant};
use test_support::KilledOnDrop;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A program that runs on the host.
pub(crate) struct HostProcess {
    process: KilledOnDrop,
    began: Instant,
    lines: Receiver<String>,
    /// The output read so far.
    printed: String,
}

impl HostProcess {
    /// Starts a program. The name `qctl` resolves to our own build.
    pub(crate) fn start(qctl: &Path, argv: &[String]) -> Result<Self> {
        let (program, args) = argv.split_first().context("a program")?;
        let program = if program == "qctl" {
            qctl
        } else {
            Path::new(program)
        };
        let mut command = Command::new(program);
        command
            .args(args)
            .env("QCTL_INITIATOR", "iqn.2026-01.lab:outside")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        die_with_parent(&mut command);
        let mut process = command
            .spawn()
            .with_context(|| format!("start {}", program.display()))?;
        let stdout = process.stdout.take().context("it was asked for")?;
        let (lines_in, lines) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if lines_in.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Self {
            process: KilledOnDrop(process),
            began: Instant::now(),
            lines,
            printed: String::new(),
        })
    }

    /// Reads output until a JSON line has these field values.
    pub(crate) fn wait_for_event(
        &mut self,
        fields: &[(String, String)],
        timeout: Duration,
    ) -> Result<String> {
        let deadline = Instant::now() + timeout;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.lines.recv_timeout(left) {
                Ok(line) => {
                    self.record_line(&line);
                    if is_event(&line, fields) {
                        return Ok(line);
                    }
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    bail!("no such event; it printed:\n{}", self.printed)
                }
            }
        }
    }

    /// Returns all output so far.
    pub(crate) fn output_so_far(&mut self) -> &str {
        while let Ok(line) = self.lines.try_recv() {
            self.record_line(&line);
        }
        &self.printed
    }

    pub(crate) fn signal(&self, name: &str) -> Result<()> {
        let signal: Signal = format!("SIG{name}").parse()?;
        Ok(kill(
            Pid::from_raw(self.process.id().cast_signed()),
            signal,
        )?)
    }

    /// Waits for the program to exit.
    pub(crate) fn wait(&mut self, timeout: Duration) -> Result<Ended> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.process.try_wait()? {
                let signalled = status.signal().map(|signal| 128 + signal);
                return Ok(Ended {
                    status: status.code().or(signalled),
                    stuck: false,
                    stdout: self.output_so_far().to_owned(),
                    stderr: String::new(),
                    micros: u64::try_from(self.began.elapsed().as_micros())?,
                });
            }
            if Instant::now() >= deadline {
                bail!("it is still running; it printed:\n{}", self.output_so_far());
            }
            sleep(POLL_INTERVAL);
        }
    }

    fn record_line(&mut self, line: &str) {
        self.printed.push_str(line);
        self.printed.push('\n');
    }
}

fn is_event(line: &str, fields: &[(String, String)]) -> bool {
    let Ok(document) = serde_json::from_str::<Value>(line) else {
        return false;
    };
    fields
        .iter()
        .all(|(path, value)| at_path(&document, path).is_some_and(|found| found == *value))
}
