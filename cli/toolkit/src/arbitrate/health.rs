//! `--check`: runs the attempts of a health check on a thread, under the rules of a [`Tally`].

use crate::common::args::parse_positive_duration;
use quorum_arbiter::arbiter::now;
use quorum_arbiter::keeper::task::{Ending, Task};
use quorum_arbiter::process::threads;
use quorum_protocol::health_check::{
    Attempt, Limits, Readiness, Tally, Verdict, reject_shell_syntax,
};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// The options for the health check.
#[derive(clap::Args, Debug)]
pub(super) struct CheckArgs {
    /// Check CMD with this program, which must exit with 0. If the check keeps failing, CMD is
    /// stopped and the disk given up; with --again, this host takes it back if no other waits
    #[arg(long, value_name = "COMMAND", requires = "command", value_parser = parse_program)]
    pub(super) check: Option<Program>,
    /// The time between two checks [default: 5s]
    #[arg(long, value_name = "DURATION", requires = "check", value_parser = parse_positive_duration)]
    check_interval: Option<Duration>,
    /// The time limit of one check [default: 5s]
    #[arg(long, value_name = "DURATION", requires = "check", value_parser = parse_positive_duration)]
    check_timeout: Option<Duration>,
    /// The number of failed checks in a row that stops CMD [default: 3]
    #[arg(long, value_name = "N", requires = "check", value_parser = clap::value_parser!(u32).range(1..))]
    check_failures: Option<u32>,
    /// The time in which CMD must pass its first check [default: 180s]
    #[arg(long, value_name = "DURATION", requires = "check", value_parser = parse_positive_duration)]
    check_start: Option<Duration>,
}

impl CheckArgs {
    pub(super) fn limits(&self) -> Limits {
        let default = Limits::DEFAULT;
        Limits {
            interval: self.check_interval.unwrap_or(default.interval),
            timeout: self.check_timeout.unwrap_or(default.timeout),
            failures: self.check_failures.unwrap_or(default.failures),
            start_within: self.check_start.unwrap_or(default.start_within),
        }
    }
}

/// A check program.
#[derive(Clone, Debug)]
pub(super) struct Program {
    pub(super) name: String,
    arguments: Vec<String>,
}

fn parse_program(line: &str) -> Result<Program, String> {
    reject_shell_syntax(line).map_err(|why| format!("it {why}"))?;
    let words = shlex::split(line).unwrap_or_default();
    // The program runs in the root directory, so that it keeps no file system busy.
    let is_program = |name: &str| name.starts_with('/') || !name.contains([':', '/']);
    match words.split_first() {
        Some((name, arguments)) if !name.is_empty() && is_program(name) => Ok(Program {
            name: name.clone(),
            arguments: arguments.to_vec(),
        }),
        Some(_) | None => Err(
            "it must begin with a program's name or absolute path, as in \
                               'curl -fsS http://localhost/'"
                .to_owned(),
        ),
    }
}

impl Program {
    /// Makes one attempt. No process of it is left afterwards.
    pub(super) fn run(&self, timeout: Duration, cancelled: &AtomicBool) -> Attempt {
        let task = Task {
            keeper: Path::new("/proc/self/exe"),
            program: Path::new(&self.name),
            arguments: &self.arguments,
            environment: &[],
            input: &[],
            timeout,
            lease: None,
            cancelled,
        };
        match task.run() {
            Ok(Ending::Exited { status: 0, .. }) => Attempt::Passed,
            Ok(Ending::Exited { status, .. }) => {
                Attempt::Failed(format!("the program exited with status {status}"))
            }
            Ok(Ending::TimedOut) => {
                Attempt::Failed(format!("the program did not exit within {timeout:?}"))
            }
            Ok(Ending::Interrupted) => Attempt::Inconclusive("it was interrupted".to_owned()),
            Err(error) => Attempt::Inconclusive(format!("cannot run the check program: {error}")),
        }
    }
}

/// The thread of one check. A drop cancels it.
pub(super) struct Watcher {
    cancelled: Arc<AtomicBool>,
    _is_wanted: Sender<()>,
    ended: Receiver<()>,
}

impl Watcher {
    /// Starts the thread, which passes each new verdict to `report`.
    pub(super) fn start(
        (limits, readiness): (Limits, Readiness),
        attempt: impl Fn(&AtomicBool) -> Attempt + Send + 'static,
        mut report: impl FnMut(Verdict) + Send + 'static,
    ) -> io::Result<Self> {
        let cancelled = Arc::new(AtomicBool::new(false));
        let is_cancelled = Arc::clone(&cancelled);
        let ((_is_wanted, wanted), (running, ended)) = (channel(), channel());
        threads::spawn("health-check", move || {
            let (_running, mut tally) = (running, Tally::new(now(), limits, readiness, 0));
            while let Some(due) = tally.next_attempt()
                && wanted.recv_timeout(due.saturating_since(now()))
                    == Err(RecvTimeoutError::Timeout)
            {
                let (began, result) = (now(), attempt(&is_cancelled));
                if is_cancelled.load(Ordering::Relaxed) {
                    return;
                }
                tally
                    .record(began, now(), result)
                    .into_iter()
                    .for_each(&mut report);
            }
        })?;
        Ok(Self {
            cancelled,
            _is_wanted,
            ended,
        })
    }

    /// Cancels the check, and waits for at most `within` until its program is gone.
    pub(super) fn stop(mut self, within: Duration) {
        let ended = std::mem::replace(&mut self.ended, channel().1);
        drop(self);
        let _is_blocked_in_the_kernel = ended.recv_timeout(within);
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.cancelled.store(true, Ordering::Relaxed);
    }
}
