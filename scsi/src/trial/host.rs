//! One side of a trial. The same requests go to a session of this process and, through another
//! implementation of [`Host`], to another machine.
//!
//! Requests never carry write data. Instead, each side reads the block and writes the same contents
//! back.

use super::blocks;
use super::io_outcome::IoOutcome;
use crate::procedures::choice::{AfterReset, refuses_abort};
use crate::procedures::registration::{confirmation, register_paths};
use crate::reservation::{Answer, Key, Verb};
use crate::session::{CommandError, DiskSession, PathAttention, keys};
use std::iter;
use std::time::{Duration, Instant};

/// A host that takes part in a check.
pub trait Host {
    /// Carries out one request.
    fn ask(&mut self, request: &Request) -> Response;
}

/// A request to one of the hosts in a trial.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Request {
    /// Send one command through the first path.
    Send(Verb),
    /// Register the key on every path.
    RegisterPaths { key: Key, aptpl: bool },
    /// Register every path, preempt the reservation holder, and write the test block.
    TakeOver {
        key: Key,
        aptpl: bool,
        preempt: Verb,
    },
    /// Remove the test keys from every path.
    Unregister { aptpl: bool },
    /// Succeed if the disk lists this key.
    FindKey(Key),
    /// Read the block through the first path.
    Read,
    /// Rewrite the test block through this path, flush it, and read it back.
    Write { path: usize },
}

/// The outcome of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Status {
    /// It succeeded.
    Done,
    /// RESERVATION CONFLICT.
    Conflict(String),
    /// The disk or the access method lacks the command.
    Unsupported(String),
    /// Any other error.
    Failed(String),
}

/// The response to a request.
#[derive(Clone, Debug)]
pub struct Response {
    /// The outcome.
    pub status: Status,
    /// Execution time on the host, excluding the time to reach the host.
    pub took: Duration,
    /// The unit attentions that the host drained.
    pub attentions: Vec<PathAttention>,
}

impl Status {
    /// Describes the outcome, as the reason in a check result.
    pub fn describe(&self) -> String {
        match self {
            Self::Done => "the command succeeded".to_owned(),
            Self::Conflict(why) | Self::Unsupported(why) | Self::Failed(why) => why.clone(),
        }
    }
}

impl From<IoOutcome> for Status {
    fn from(outcome: IoOutcome) -> Self {
        match outcome {
            IoOutcome::Done => Self::Done,
            IoOutcome::Refused => Self::Conflict(outcome.describe()),
            IoOutcome::Failed(why) => Self::Failed(why),
        }
    }
}

impl From<CommandError> for Status {
    fn from(error: CommandError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl Response {
    /// Returns the response for a request that did not reach the host.
    pub const fn failed(why: String) -> Self {
        Self {
            status: Status::Failed(why),
            took: Duration::ZERO,
            attentions: Vec::new(),
        }
    }

    /// Appends the drained unit attentions to `attentions`, and returns the status.
    pub fn into_status(self, attentions: &mut Vec<PathAttention>) -> Status {
        attentions.extend(self.attentions);
        self.status
    }
}

/// The local side of a check: a session in this process, and the block that the write tests
/// rewrite.
pub struct LocalHost<'a> {
    /// The disk.
    pub session: &'a mut DiskSession,
    /// The address of the block.
    pub lba: u64,
    /// The content of the block before the check.
    pub original: Vec<u8>,
    attentions: Vec<PathAttention>,
}

impl<'a> LocalHost<'a> {
    /// Creates the local side of a disk check and saves the current content of the block at `lba`.
    pub fn new(session: &'a mut DiskSession, lba: u64) -> Result<Self, IoOutcome> {
        session.repeat_transient_answers();
        let mut attentions = Vec::new();
        let original = blocks::read(session, 0, lba, 1, &mut attentions)?;
        Ok(Self {
            session,
            lba,
            original,
            attentions,
        })
    }

    fn serve(&mut self, request: &Request) -> Result<(), Status> {
        match *request {
            Request::Send(ref verb) => self.send(verb),
            Request::RegisterPaths { key, aptpl } => self.register_paths(key, aptpl),
            Request::TakeOver {
                key,
                aptpl,
                ref preempt,
            } => {
                self.register_paths(key, aptpl)?;
                self.send(preempt)?;
                self.write(0)
            }
            Request::Unregister { aptpl } => Ok(keys::unregister_own(self.session, aptpl)?),
            Request::FindKey(key) => {
                let mut reading = self.session.read()?;
                self.attentions.append(&mut reading.attentions);
                let found = reading.state.has_key(key);
                let missing = || Status::Failed(format!("key {key} is not visible from that host"));
                found.then_some(()).ok_or_else(missing)
            }
            Request::Read => self.read(0).map(drop),
            Request::Write { path } => self.write(path),
        }
    }

    /// Sends one command. A LUN reset is repeated as often as an arbiter repeats it.
    fn send(&mut self, verb: &Verb) -> Result<(), Status> {
        let (mut answer, mut tries) = (self.perform(0, verb), 1);
        while matches!(verb, Verb::Reset { .. })
            && AfterReset::of(&answer, tries) == AfterReset::Again
        {
            (answer, tries) = (self.perform(0, verb), tries + 1);
        }
        judge(verb, &answer)
    }

    /// Performs an operation, after draining the unit attentions that earlier commands raised.
    fn perform(&mut self, path: usize, verb: &Verb) -> Answer {
        if !verb.is_read() {
            let _only_drains = self.session.drain_attentions(path, &mut self.attentions);
        }
        self.session
            .perform_collecting(path, verb, &mut self.attentions)
    }

    fn register_paths(&mut self, key: Key, aptpl: bool) -> Result<(), Status> {
        let verb = Verb::register(None, Some(key), aptpl);
        let plan = self.session.working_paths().map(|path| {
            // NVMe and some arrays have one registration for all paths of a host.
            let shared = confirmation(&verb).filter(|_| path > 0);
            (path, iter::once(verb.clone()).chain(shared))
        });
        let failed = register_paths(plan, |path, verb| self.perform(*path, verb)).next();
        failed.map_or(Ok(()), |(_, verb, answer)| judge(&verb, &answer))
    }

    fn read(&mut self, path: usize) -> Result<Vec<u8>, Status> {
        Ok(blocks::read(
            self.session,
            path,
            self.lba,
            1,
            &mut self.attentions,
        )?)
    }

    fn write(&mut self, path: usize) -> Result<(), Status> {
        if !self.session.working_paths().contains(&path) {
            return Err(Status::Failed(format!("path {path} is not available")));
        }
        let wrote = blocks::write(
            self.session,
            path,
            self.lba,
            &self.original,
            &mut self.attentions,
        );
        if wrote != IoOutcome::Done {
            return Err(wrote.into());
        }
        // The disk has accepted the write. A later reservation conflict must therefore not be
        // reported as a refused write.
        let after_write = |what: String| {
            Status::Failed(format!(
                "the write was accepted, but a later step failed: {what}"
            ))
        };
        let flushed = blocks::flush(self.session, path);
        if flushed != IoOutcome::Done {
            return Err(after_write(flushed.describe()));
        }
        match self.read(path) {
            Ok(bytes) if bytes == self.original => Ok(()),
            Ok(_) => Err(Status::Failed(
                "the data read back does not match".to_owned(),
            )),
            Err(status) => Err(after_write(status.describe())),
        }
    }
}

impl Host for LocalHost<'_> {
    #[expect(
        clippy::disallowed_methods,
        reason = "a takeover is timed for the report"
    )]
    fn ask(&mut self, request: &Request) -> Response {
        let began = Instant::now();
        let status = self.serve(request).err().unwrap_or(Status::Done);
        Response {
            status,
            took: began.elapsed(),
            attentions: std::mem::take(&mut self.attentions),
        }
    }
}

fn judge(verb: &Verb, answer: &Answer) -> Result<(), Status> {
    let lacks_abort = matches!(verb, Verb::Preempt { abort: true, .. }) && refuses_abort(answer);
    if matches!(answer, Answer::Done(_)) {
        Ok(())
    } else if matches!(answer, Answer::Conflict { .. }) {
        Err(Status::Conflict(answer.describe(verb)))
    } else if *answer == Answer::Unsupported || lacks_abort {
        Err(Status::Unsupported(answer.describe(verb)))
    } else {
        Err(Status::Failed(answer.describe(verb)))
    }
}
