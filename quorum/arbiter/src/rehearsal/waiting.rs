//! The thread that rehearses for `qctl arbitrate` or an election, until the node holds the disk.
//!
//! Such a node challenges all the time, which times its changes and tests its nexus. The thread adds
//! the transfers, and reports the start and the end of each failure, and each new verdict.

use super::{Plan, Session, Takeover, rehearse};
use crate::arbiter::{Arbiter, ChangeWatch};
use crate::host::now;
use crate::lun::TRANSFER_BYTES_MAX;
use crate::process::threads;
use quorum_protocol::arbitration::Config;
use quorum_protocol::arbitration::rehearsal::{
    Failure, Outcome, RETRY_INTERVAL, Rehearsal, Step, Verdict,
};
use quorum_protocol::times::Times;
use scsi::disk::Disk;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{fmt, io};

/// The shortest wait before the first pass. A node that wins at once then opens nothing.
const FIRST_DELAY_MIN: Duration = Duration::from_secs(5);

/// A change in what the rehearsal knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Update {
    /// A step has begun to fail, or works again.
    Step(Report),
    /// The verdict has changed. It begins as [`Takeover::Unknown`].
    Verdict(Takeover),
}

/// The start or the end of a failure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// The failure.
    pub failure: Failure,
    /// Whether its step works again.
    pub has_ended: bool,
    /// Whether a takeover would fail now, for this cause or another.
    pub would_fail: bool,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { path, step, cause } = &self.failure;
        match (self.has_ended, path) {
            (true, Some(path)) => write!(f, "on {path}, {step} works again"),
            (true, None) => write!(f, "{step} works again"),
            (false, _) => {
                let effect = if self.would_fail {
                    "would fail"
                } else {
                    "would need another path"
                };
                write!(f, "a takeover {effect}: {}; {}", self.failure, cause.cure())
            }
        }
    }
}

/// The handle of the thread, which exits when this is dropped.
#[derive(Debug)]
pub struct WaitingRehearsal {
    _is_wanted: Sender<()>,
}

/// Opens the disk separately from its arbiter.
type Open = Box<dyn FnMut() -> Option<Disk> + Send>;

impl WaitingRehearsal {
    /// Starts the thread. `open` is `None` if an owner transfers no blocks on this disk.
    ///
    /// # Errors
    /// Fails if the system denies the thread.
    pub fn start(
        arbiter: &Arbiter,
        config: &Config,
        open: Option<Open>,
        report: impl Fn(Update) + Send + 'static,
    ) -> io::Result<Self> {
        let worker = Worker {
            changes: ChangeWatch::of(arbiter),
            rehearsal: Rehearsal::new(config.mode),
            times: config.times,
            open,
            disk: None,
            reported: Vec::new(),
            verdict: Takeover::Unknown,
        };
        let (_is_wanted, wanted) = channel();
        threads::spawn("rehearsal", move || worker.run(&wanted, report))?;
        Ok(Self { _is_wanted })
    }
}

struct Worker {
    changes: ChangeWatch,
    rehearsal: Rehearsal,
    times: Times,
    open: Option<Open>,
    disk: Option<Disk>,
    /// The failures that have been reported, and have not ended.
    reported: Vec<Failure>,
    verdict: Takeover,
}

impl Worker {
    fn run(mut self, wanted: &Receiver<()>, report: impl Fn(Update)) {
        let first_at = now() + FIRST_DELAY_MIN.max(self.times.challenge_wait * 2);
        while let Some(due_at) = self.rehearsal.due_at() {
            if wanted.recv_timeout(RETRY_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                return;
            }
            if now() >= due_at.max(first_at) && !self.changes.has_won() {
                self.pass();
            }
            if self.changes.has_won() {
                return;
            }
            self.compare().into_iter().for_each(&report);
        }
    }

    fn pass(&mut self) {
        let plan = Plan {
            times: self.times,
            node: None,
            transfer_bound: self.times.command_bound,
            bytes_max: TRANSFER_BYTES_MAX,
        };
        // The arbiter's own commands show whether the disk can be reached.
        let Some(mut disk) = self.disk.take().or_else(|| self.open.as_mut()?()) else {
            return self.rehearsal.record(now(), Vec::new());
        };
        let session = rehearse(&mut self.rehearsal, &mut disk, &plan);
        // After a failure the paths may have changed.
        let is_sound = self.rehearsal.failures(now()).is_empty();
        self.disk = (session == Session::Usable && is_sound).then_some(disk);
    }

    /// Returns what has changed since the last reports.
    fn compare(&mut self) -> Vec<Update> {
        let (at, changes) = (now(), self.changes.evidence());
        let (mut failures, findings) = (self.rehearsal.failures(at), self.rehearsal.findings(at));
        let own_failure = changes.failure(at);
        failures.extend(own_failure.clone());
        let transfers = self.open.as_ref().map(|_| &self.rehearsal);
        let verdict = Takeover::from(Verdict::of(at, &changes, transfers));
        let would_fail = matches!(verdict, Takeover::WouldFail { .. });
        let is_proven = |outcome: &Outcome| matches!(outcome, Outcome::Proven { .. });
        let has_ended = |old: &mut Failure| match &old.path {
            None if old.step == Step::Change => is_proven(&changes.outcome(at)),
            None => own_failure.as_ref().is_none_or(|it| it.step != old.step),
            Some(path) => (findings.iter())
                .any(|one| one.path == *path && one.step == old.step && is_proven(&one.outcome)),
        };
        let mut changed =
            Vec::from_iter(self.reported.extract_if(.., has_ended).map(|it| (it, true)));
        for new in failures {
            let is_same = |old: &Failure| old.path == new.path && old.step == new.step;
            if !self.reported.iter().any(is_same) {
                self.reported.push(new.clone());
                changed.push((new, false));
            }
        }
        let steps = changed.into_iter().map(|(failure, has_ended)| {
            Update::Step(Report {
                failure,
                has_ended,
                would_fail,
            })
        });
        let is_new = std::mem::replace(&mut self.verdict, verdict.clone()) != verdict;
        let verdict = is_new.then_some(Update::Verdict(verdict));
        verdict.into_iter().chain(steps).collect()
    }
}
