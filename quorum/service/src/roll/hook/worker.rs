//! Carries out one step of this node's turn. Everything here may block.

use super::host::Host;
use super::notes;
use super::notes::Notes;
use super::runner::stored_job;
use quorum_arbiter::host::{boot_id, now};
use quorum_arbiter::keeper::task::{Ending, Task};
use quorum_core::roll::Outcome;
use quorum_core::roll::runner::{Facts, Step, Work, next_step};
use quorum_net::files;
use scsi::host::files::{Readers, create_for};
use serde::{Deserialize, Serialize};
use std::io;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

/// How long a runner may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval between two tests of whether the runner has started.
const START_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The time limit for one run of the check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

/// A command and its context.
#[derive(Serialize, Deserialize)]
pub(super) struct Job {
    /// The name of the stage's note, which is unique across clusters.
    pub(super) id: String,
    pub(super) cluster: String,
    pub(super) node: String,
    pub(super) command: Vec<String>,
    pub(super) reboots_if_needed: bool,
}

impl Job {
    pub(super) fn environment(&self) -> [(&str, &str); 2] {
        [("QCTL_CLUSTER", &self.cluster), ("QCTL_NODE", &self.node)]
    }

    /// Returns the program and its arguments.
    pub(super) fn split_command(&self) -> io::Result<(&String, &[String])> {
        let parts = self.command.split_first();
        parts.ok_or_else(|| io::Error::other("it is empty"))
    }
}

pub(super) enum Order {
    /// Take the next step of the command or the reboot.
    Step {
        work: Work,
        job: Job,
        has_lease: bool,
        has_restarted: bool,
    },
    /// Check whether a program still inhibits the reboot.
    Inhibitors,
    /// Run the check once.
    Check(Job),
}

/// The result of an order.
pub(super) enum Reply {
    Outcome(Outcome),
    /// The stage has no outcome yet. Contains what holds it up, other than its own work.
    Waits(Option<String>),
}

pub(super) fn execute(host: &Host, order: &Order) -> Reply {
    let result = match order {
        Order::Step {
            work,
            job,
            has_lease,
            has_restarted,
        } => step(host, *work, job, *has_lease, *has_restarted).map_err(|why| {
            let dir = host.places.state.display();
            format!("cannot keep track of the roll in {dir}: {why}")
        }),
        Order::Inhibitors => Ok(Reply::Waits(host.inhibitor())),
        Order::Check(job) => check(host, job)
            .map(Reply::Outcome)
            .map_err(|why| format!("cannot run the check: {why}")),
    };
    result.unwrap_or_else(|why| Reply::Outcome(Outcome::Failed(why)))
}

fn step(
    host: &Host,
    work: Work,
    job: &Job,
    has_lease: bool,
    has_restarted: bool,
) -> io::Result<Reply> {
    let boot = boot_id()?;
    let notes = Notes::try_lock(&host.places)?;
    let note = notes
        .as_ref()
        .map_or(Ok(None), |notes| notes.read(&job.id))?;
    let facts = Facts {
        work,
        note: note.as_ref(),
        boot: &boot,
        is_running: notes.is_none(),
        has_lease,
        has_restarted,
    };
    match (next_step(&facts), notes) {
        (Step::Report(outcome), _) => return Ok(Reply::Outcome(outcome)),
        (_, None) => return Ok(Reply::Waits(earlier_command(host, job))),
        (Step::Wait, _) => {}
        (Step::Run, Some(notes)) => {
            files::replace(&host.job_file(), 0o600, &serde_json::to_vec(job)?)?;
            drop(notes);
            start_runner(host, job, &boot)?;
        }
        (Step::Reboot, Some(notes)) => {
            notes.write(&job.id, &boot, None)?;
            notes.write(&job.id, &boot, Some(reboot(host)))?;
        }
    }
    Ok(Reply::Waits(None))
}

/// Describes the running command, if it is not the job's own.
fn earlier_command(host: &Host, job: &Job) -> Option<String> {
    stored_job(host)
        .ok()
        .filter(|running| running.id != job.id)?;
    let hint = host.kill_hint();
    Some(format!(
        "the command of an earlier roll is still running (to end it: {hint})"
    ))
}

fn reboot(host: &Host) -> Outcome {
    let result = match host.inhibitor() {
        Some(_) => return Outcome::NeedsReboot,
        None => host.reboot(),
    };
    match result {
        Ok(()) => Outcome::Succeeded,
        Err(why) => Outcome::Failed(format!("cannot reboot: {why}")),
    }
}

/// Starts a runner, and waits until it has taken the job. Otherwise writes a note of the failure,
/// which also keeps a late runner from running the command.
fn start_runner(host: &Host, job: &Job, boot: &str) -> io::Result<()> {
    let (why, deadline) = match host.launch_runner() {
        Ok(()) => (format!("see {}", host.output_hint()), now() + START_TIMEOUT),
        Err(why) => (why.to_string(), now()),
    };
    while let Some(notes) = Notes::try_lock(&host.places)?
        && notes.read(&job.id)?.is_none()
    {
        if now() >= deadline {
            let failure = Outcome::Failed(format!("the command did not start: {why}"));
            return notes.write(&job.id, boot, Some(failure));
        }
        drop(notes);
        std::thread::sleep(START_POLL_INTERVAL);
    }
    Ok(())
}

/// Runs the check. Its output stays on this node, because it may contain secrets.
fn check(host: &Host, job: &Job) -> io::Result<Outcome> {
    let (program, arguments) = job.split_command()?;
    let task = Task {
        keeper: &host.program,
        program: Path::new(program),
        arguments,
        environment: &job.environment(),
        input: &[],
        timeout: CHECK_TIMEOUT,
        lease: None,
        cancelled: &AtomicBool::new(false),
    };
    let why = match task.run()? {
        Ending::Exited { status: 0, .. } => return Ok(Outcome::Succeeded),
        Ending::Exited {
            status,
            stdout,
            stderr,
        } => {
            let file = notes::create_directory(&host.places)?.join("check.log");
            create_for(Readers::Owner, &file)?.write_all(&[stdout, stderr].concat())?;
            format!(
                "exited with status {status} (see {} on {})",
                file.display(),
                job.node
            )
        }
        Ending::TimedOut => format!("did not exit within {} s", CHECK_TIMEOUT.as_secs()),
        Ending::Interrupted => "was interrupted".to_owned(),
    };
    Ok(Outcome::Failed(format!("the check {why}")))
}
