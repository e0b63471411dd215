//! Keeps the files of one resource in the log, under one assignment.

use super::{Update, stored_files};
use crate::Instant;
use crate::conditions::Probe;
use crate::database::Database;
use crate::ids::Position;
use crate::node::Answer;
use crate::resource::{State, Unit};
use std::time::Duration;

/// Interval between reads of a running resource's files.
const SCAN_INTERVAL: Duration = Duration::from_secs(5);

/// How long reading and storing may take while the resource runs. It outlasts a change of owner.
const SCAN_TIMEOUT: Duration = Probe::FollowedFiles.limit();

/// How long reading and storing may take after a stop. The service is down meanwhile, and a
/// shutdown gives up after ten idle seconds.
const FINAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A task for the driver. Those that touch one resource's files must run in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Read the files, and reply with a [`Reading`].
    Read {
        /// Whether the resource has stopped.
        is_final: bool,
    },
    /// Remember that the log has these local files.
    SaveBaseline(Vec<u8>),
    /// Send the update to the owner, and reply with its answer.
    Ask(Request, Update),
}

/// The requests that can be under way for one resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// [`Update::Files`].
    Files,
    /// [`Update::Failure`].
    Failure,
}

/// The result of [`Action::Read`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reading {
    /// The packed files.
    Files(Vec<u8>),
    /// What is at the paths is not this assignment's: it never ran, or its files went with it.
    Unrelated,
    /// The files cannot be read or are too large.
    Failed(String),
}

/// The progress of one attempt to read and store the files.
#[derive(Debug)]
enum Step {
    Idle,
    Reading,
    Read(Reading),
    Storing(Vec<u8>),
    /// The files are in the log at this position, which the replica has yet to reach.
    Applying(Position),
}

/// How far the files have got since the resource last ran.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Up,
    /// The final attempt has yet to begin.
    Stopped,
    /// The current or last attempt began after the stop.
    Final,
}

/// The progress of a change to the record of a failure.
#[derive(Clone, Copy, Debug)]
enum Recording {
    Asked,
    /// The record is current once the replica has this position.
    At(Position),
    /// The owner has refused. The next attempt to store the files asks again.
    Refused,
}

#[derive(Debug)]
pub(super) struct FileSync {
    paths: Vec<String>,
    step: Step,
    phase: Phase,
    has_run: bool,
    next_scan: Instant,
    /// When the pending attempt counts as failed. It can still succeed afterwards.
    deadline: Option<Instant>,
    /// The result of the last attempt, if any.
    outcome: Option<Result<(), String>>,
    recording: Recording,
    /// Whether the group has failed on this node.
    pub(super) has_failed: bool,
}

impl FileSync {
    pub(super) const fn new() -> Self {
        Self {
            paths: Vec::new(),
            step: Step::Idle,
            phase: Phase::Up,
            has_run: false,
            next_scan: Instant::ZERO,
            deadline: None,
            outcome: None,
            recording: Recording::At(Position::START),
            has_failed: false,
        }
    }

    /// Sets the followed paths. The driver abandons a read of other paths, which may hang.
    pub(super) fn set_paths(&mut self, paths: &[String]) {
        if self.paths != paths {
            self.paths = paths.to_vec();
            (self.phase, self.next_scan) = (Phase::Up, Instant::ZERO);
            if matches!(self.step, Step::Reading | Step::Read(_)) {
                self.finish(None);
            }
        }
    }

    pub(super) fn on_reading(&mut self, reading: Reading) {
        if matches!(self.step, Step::Reading) {
            self.step = Step::Read(reading);
        }
    }

    pub(super) fn on_answer(&mut self, request: Request, answer: Answer) -> Option<Action> {
        let result = match answer {
            Answer::Done { position, .. } => Ok(position),
            Answer::Refused { refusal } => Err(refusal.text),
            Answer::TooOld => Err("the owner did not answer in time".to_owned()),
            Answer::Unknown { why } => Err(why),
        };
        match (request, result, &mut self.step) {
            (Request::Failure, result, _) => {
                self.recording = result.map_or(Recording::Refused, Recording::At);
            }
            (Request::Files, Ok(position), Step::Storing(files)) => {
                let files = std::mem::take(files);
                self.step = Step::Applying(position);
                return Some(Action::SaveBaseline(files));
            }
            (Request::Files, Err(why), Step::Storing(_)) => self.finish(Some(Err(why))),
            (Request::Files, ..) => {}
        }
        None
    }

    pub(super) fn poll(
        &mut self,
        now: Instant,
        database: &Database,
        unit: &Unit,
        state: Option<&State>,
    ) -> [Option<Action>; 3] {
        let is_online = state == Some(&State::Online);
        self.has_run |= is_online;
        if is_online || matches!(state, Some(State::Starting | State::Stopping)) {
            if self.phase != Phase::Up {
                (self.phase, self.next_scan) = (Phase::Up, now);
                self.deadline = (!matches!(self.step, Step::Idle)).then(|| now + SCAN_TIMEOUT);
            }
        } else if self.phase == Phase::Up {
            (self.phase, self.deadline) = (Phase::Stopped, Some(now + FINAL_TIMEOUT));
        }
        let advanced = self.advance(database, unit, is_online);
        let begun = self.begin(now, is_online);
        // Files that this assignment has not used may be older than the stored ones.
        if self.deadline.take_if(|at| now >= *at).is_some() && self.has_run {
            let what = if matches!(self.step, Step::Reading) {
                "reading them"
            } else {
                "writing them to the log"
            };
            self.outcome = Some(Err(format!("{what} takes too long")));
        }
        [advanced, begun, self.update_record(database, unit)]
    }

    fn advance(&mut self, database: &Database, unit: &Unit, is_online: bool) -> Option<Action> {
        match std::mem::replace(&mut self.step, Step::Idle) {
            // The read may have seen a part of a start or stop.
            Step::Read(_) if !is_online && self.phase != Phase::Final => self.finish(None),
            Step::Read(Reading::Unrelated) => self.finish(None),
            Step::Read(Reading::Failed(why)) => self.finish(Some(Err(why))),
            Step::Read(Reading::Files(files)) => {
                self.has_run = true;
                if stored_files(database, &unit.group, &unit.resource) == Some(&files[..]) {
                    self.finish(Some(Ok(())));
                    return Some(Action::SaveBaseline(files));
                }
                self.step = Step::Storing(files.clone());
                return Some(Action::Ask(Request::Files, Update::Files(files)));
            }
            Step::Applying(at) if database.position() >= at => self.finish(Some(Ok(()))),
            step @ (Step::Idle | Step::Reading | Step::Storing(_) | Step::Applying(_)) => {
                self.step = step;
            }
        }
        None
    }

    fn finish(&mut self, outcome: Option<Result<(), String>>) {
        self.step = Step::Idle;
        // An attempt from before the stop says nothing about the last writes.
        if self.phase != Phase::Stopped {
            self.deadline = None;
            self.outcome = outcome.or(self.outcome.take());
        }
    }

    fn begin(&mut self, now: Instant, is_online: bool) -> Option<Action> {
        let is_final = self.phase == Phase::Stopped;
        let is_due = is_final || is_online && now >= self.next_scan;
        if !is_due || !matches!(self.step, Step::Idle) {
            return None;
        }
        if is_final {
            self.phase = Phase::Final;
        } else {
            self.deadline = Some(now + SCAN_TIMEOUT);
        }
        if matches!(self.recording, Recording::Refused) {
            self.recording = Recording::At(Position::START);
        }
        (self.step, self.next_scan) = (Step::Reading, now + SCAN_INTERVAL);
        Some(Action::Read { is_final })
    }

    fn update_record(&mut self, database: &Database, unit: &Unit) -> Option<Action> {
        let views = database.views();
        let may_ask = matches!(self.recording, Recording::At(at) if database.position() >= at);
        if !may_ask {
            return None;
        }
        let failure = self.outcome.as_ref()?.as_ref().err();
        let resource = views
            .groups
            .get(&unit.group)?
            .resources
            .get(&unit.resource)?;
        if failure.is_some() == resource.unstored().is_some() {
            return None;
        }
        let update = Update::Failure(failure.cloned());
        self.recording = Recording::Asked;
        Some(Action::Ask(Request::Failure, update))
    }

    pub(super) fn timers(&self) -> impl Iterator<Item = Instant> {
        self.deadline.into_iter().chain([self.next_scan])
    }

    pub(super) fn failure(&self) -> Option<&String> {
        self.outcome.as_ref()?.as_ref().err()
    }

    /// Returns whether the final read is still to come, and is not overdue.
    pub(super) const fn is_unread(&self) -> bool {
        match self.phase {
            Phase::Up => true,
            Phase::Stopped => self.deadline.is_some(),
            Phase::Final => self.deadline.is_some() && matches!(self.step, Step::Reading),
        }
    }

    /// Returns whether the log has the result of the final attempt.
    pub(super) fn is_settled(&self, applied: Position) -> bool {
        let is_recorded = match self.recording {
            Recording::Asked => false,
            Recording::At(at) => applied >= at,
            Recording::Refused => true,
        };
        self.phase != Phase::Up && self.deadline.is_none() && is_recorded
    }
}
