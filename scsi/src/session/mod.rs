//! An open disk whose caller chooses the path of each command. It applies a timeout to each
//! operation, and records every unit attention.
//!
//! Invariants:
//! * Failed paths are ordered after working ones, and are reported in the remarks.
//! * The state is read over the first path that responds.
//! * Attentions that a read drained are never dropped. They are returned with their path.

pub mod keys;
mod reading;

pub use reading::Reading;

use crate::disk::{AccessMethod, Disk};
use crate::procedures::{busy, is_path_failure};
use crate::reservation::{Answer, Attention, Capabilities, Exchange, Reply, Unsent, Verb};
use std::time::Duration;

/// A unit attention and the path that received it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PathAttention {
    /// The name of the path.
    pub path: String,
    /// The attention.
    pub attention: Attention,
}

/// An operation that has not succeeded.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", answer.describe(verb))]
#[non_exhaustive]
pub struct CommandError {
    /// The name of the disk.
    pub disk: String,
    /// The operation.
    pub verb: Box<Verb>,
    /// How it failed.
    pub answer: Answer,
}

/// An open disk.
#[derive(Debug)]
pub struct DiskSession {
    /// The underlying disk.
    pub disk: Disk,
    timeout: Duration,
    /// Number of working paths, which come first in the list.
    working: usize,
    /// Whether the paths have been probed. Until then, all count as working.
    is_probed: bool,
    /// Whether a command is repeated while the disk is busy or in transition.
    is_patient: bool,
    /// Unit attentions that were drained while probing the paths. The next read of the disk's state
    /// reports them.
    pending_attentions: Vec<PathAttention>,
    trace: fn(&str, &Verb),
}

impl DiskSession {
    /// `trace` gets each operation and the name of its path. It is called before the operation is
    /// sent, because that may never return.
    pub fn new(disk: Disk, timeout: Duration, trace: fn(&str, &Verb)) -> Self {
        Self {
            working: disk.paths.len(),
            is_probed: false,
            is_patient: false,
            pending_attentions: Vec::new(),
            disk,
            timeout,
            trace,
        }
    }

    /// Probes each path and moves the failed paths to the end of the list. Probing also drains unit
    /// attentions that would make a change fail.
    pub fn probe_paths(&mut self) {
        if std::mem::replace(&mut self.is_probed, true) || self.disk.paths.len() == 1 {
            return;
        }
        let mut failures = Vec::new();
        for path in 0..self.disk.paths.len() {
            let answer = self.probe(path);
            failures.push(is_path_failure(&answer).then(|| answer.describe(&Verb::TestUnitReady)));
        }
        if failures.iter().all(Option::is_some) {
            return;
        }
        let (mut working, mut others) = (Vec::new(), Vec::new());
        for (path, failure) in std::mem::take(&mut self.disk.paths)
            .into_iter()
            .zip(failures)
        {
            match failure {
                None => working.push(path),
                Some(why) => {
                    let remark = format!("the path {} does not work: {why}", path.name);
                    self.disk.remarks.push(remark);
                    others.push(path);
                }
            }
        }
        self.working = working.len();
        working.append(&mut others);
        self.disk.paths = working;
    }

    /// Makes sure that the first path can read blocks, if any can. Leaves the unit attentions of the
    /// other paths alone unless the first has failed.
    pub fn start_with_working_path(&mut self) {
        if !self.is_probed && self.disk.paths.len() > 1 && is_path_failure(&self.probe(0)) {
            self.probe_paths();
        }
    }

    /// Sends TEST UNIT READY, and keeps the drained unit attentions for the next read.
    fn probe(&mut self, path: usize) -> Answer {
        let mut attentions = std::mem::take(&mut self.pending_attentions);
        let answer = self.drain_attentions(path, &mut attentions);
        self.pending_attentions = attentions;
        answer
    }

    /// Returns whether the paths pass on any SCSI command, not only those that a log needs.
    pub fn speaks_scsi(&self) -> bool {
        match self.disk.paths[0].way {
            AccessMethod::SgIo | AccessMethod::Emulated | AccessMethod::Iscsi => true,
            AccessMethod::IocPr | AccessMethod::Nvme => false,
        }
    }

    /// Returns the indices of the working paths.
    pub fn working_paths(&self) -> std::ops::Range<usize> {
        0..self.working
    }

    /// Returns whether this host has a path that does not work or could not be opened.
    pub fn lacks_paths(&self) -> bool {
        self.working < self.disk.paths.len() || !self.disk.unopened_paths.is_empty()
    }

    /// Adds the unit attentions that an earlier session of this command drained. The next read of
    /// the disk's state reports them.
    pub fn carry_over_attentions(&mut self, attentions: Vec<PathAttention>) {
        self.pending_attentions.splice(0..0, attentions);
    }

    /// Returns the disk's name as the user gave it.
    pub fn name(&self) -> &str {
        &self.disk.name
    }

    /// Returns the timeout for one command.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Performs one operation over one path. The caller must report any unit attentions in the
    /// result.
    pub fn perform(&mut self, path: usize, verb: &Verb) -> Exchange {
        let path = &mut self.disk.paths[path];
        (self.trace)(&path.name, verb);
        if self.is_patient {
            return busy::perform(&mut path.reservations, verb, self.timeout, true, || true);
        }
        path.reservations.perform(verb, self.timeout)
    }

    /// Like [`Self::perform`], and appends the unit attentions to `attentions`.
    pub fn perform_collecting(
        &mut self,
        path: usize,
        verb: &Verb,
        attentions: &mut Vec<PathAttention>,
    ) -> Answer {
        let exchange = self.perform(path, verb);
        attentions.extend(self.attribute(path, exchange.attentions));
        exchange.answer
    }

    /// Moves the unit attentions of a path to `attentions`, so that its next command does not fail
    /// with one. Returns the answer to TEST UNIT READY.
    pub fn drain_attentions(&mut self, path: usize, attentions: &mut Vec<PathAttention>) -> Answer {
        self.perform_collecting(path, &Verb::TestUnitReady, attentions)
    }

    /// Sends one command, and fails if the disk refuses it.
    pub fn send(&mut self, path: usize, verb: &Verb) -> Result<(), CommandError> {
        // Releasing the reservation through one path raises a unit attention on the other paths.
        let mut attentions = Vec::new();
        let _only_drains = self.drain_attentions(path, &mut attentions);
        self.carry_over_attentions(attentions);
        let answer = self.perform(path, verb).answer;
        self.check(verb, answer).map(drop)
    }

    /// Repeats each later command within its timeout while the disk is busy or in transition, as an
    /// arbiter does.
    pub const fn repeat_transient_answers(&mut self) {
        self.is_patient = true;
    }

    /// Performs a read operation over the first path that responds.
    pub fn perform_read(
        &mut self,
        verb: &Verb,
    ) -> Result<(Reply, Vec<PathAttention>), CommandError> {
        let mut attentions = std::mem::take(&mut self.pending_attentions);
        let mut answer = Answer::NotSent(Unsent::NoPath("the disk has no path".to_owned()));
        for path in 0..self.disk.paths.len() {
            answer = self.perform_collecting(path, verb, &mut attentions);
            // If the disk itself refused the command, it would refuse it on the next path too.
            if !is_path_failure(&answer) {
                break;
            }
        }
        Ok((self.check(verb, answer)?, attentions))
    }

    /// Queries the disk's capabilities.
    pub fn capabilities(&mut self) -> Result<(Capabilities, Vec<PathAttention>), CommandError> {
        match self.perform_read(&Verb::ReadCapabilities)? {
            (Reply::Capabilities(capabilities), attentions) => Ok((capabilities, attentions)),
            (Reply::Good | Reply::State(_), _) => {
                unreachable!("ReadCapabilities is answered with capabilities")
            }
        }
    }

    /// Returns the reply in `answer`, or else the error of `verb`.
    pub fn check(&self, verb: &Verb, answer: Answer) -> Result<Reply, CommandError> {
        if let Answer::Done(reply) = answer {
            return Ok(reply);
        }
        let (disk, verb) = (self.disk.name.clone(), Box::new(verb.clone()));
        Err(CommandError { disk, verb, answer })
    }

    fn attribute(
        &self,
        path: usize,
        drained: Vec<Attention>,
    ) -> impl Iterator<Item = PathAttention> {
        drained.into_iter().map(move |attention| PathAttention {
            path: self.disk.paths[path].name.clone(),
            attention,
        })
    }
}
