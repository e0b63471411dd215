//! One path to a logical unit: sends commands, and remembers whether a write on it may still land.
//!
//! The devices of [`scsi::disk`] complete no command while an earlier write of theirs is
//! unresolved. Any response from the unit therefore shows that the path has *drained*.

use super::failure::{Cause, Failure};
use super::{ATTENTIONS_MAX, lock};
use crate::arbiter::LogPaths;
use quorum_protocol::arbitration::PathId;
use quorum_protocol::arbitration::internal::PathReport;
use scsi::device::{Companion, Completion, Data, Device, DeviceError};
use scsi::wire::cdb::{Cdb, Command};
use scsi::wire::status::Status;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

pub(super) struct LunPath {
    /// The path's position in its disk, which is also the arbiter's id for it.
    pub(super) id: PathId,
    pub(super) name: String,
    device: Mutex<Box<dyn Device>>,
    state: Mutex<State>,
    arbiter: Arc<OnceLock<Arc<LogPaths>>>,
}

#[derive(Default)]
struct State {
    lost_write: LostWrite,
    has_responded: bool,
    /// When the path was last found to accept I/O, unless a command has failed since.
    ready_at: Option<Instant>,
}

/// Whether a write on the path has had no response.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum LostWrite {
    #[default]
    None,
    Unreported,
    /// The arbiter knows of the write, and allows no other until it has fenced this path.
    Reported,
}

impl std::fmt::Debug for LunPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl LunPath {
    pub(super) fn new(
        id: PathId,
        name: String,
        device: Box<dyn Device>,
        arbiter: Arc<OnceLock<Arc<LogPaths>>>,
    ) -> Self {
        Self {
            id,
            name,
            device: Mutex::new(device),
            state: Mutex::default(),
            arbiter,
        }
    }

    /// Sends one command, and returns the number of bytes transferred.
    pub(super) fn send(
        &self,
        name: &str,
        cdb: &Cdb,
        data: Data<'_>,
        timeout: Duration,
    ) -> Result<usize, Failure> {
        self.acquire().send(name, cdb, data, timeout)
    }

    /// Waits until the path is idle, and reserves it for the caller.
    pub(super) fn acquire(&self) -> IdlePath<'_> {
        IdlePath {
            path: self,
            device: lock(&self.device),
        }
    }

    /// Checks that the path accepts I/O. A standby port, for example, responds but does not.
    pub(super) fn probe(&self, timeout: Duration) -> Result<(), Failure> {
        match self.send_ignoring_attentions(&Command::TestUnitReady, &mut [], timeout) {
            // Before SPC-4, this command conflicts on a path that is not registered.
            Err(failure) if failure.cause != Cause::Conflict => Err(failure),
            Ok(_) | Err(_) => {
                self.record_ready();
                Ok(())
            }
        }
    }

    /// Sends a command that changes nothing, and repeats it after each unit attention.
    pub(super) fn send_ignoring_attentions(
        &self,
        command: &Command,
        reply: &mut [u8],
        timeout: Duration,
    ) -> Result<usize, Failure> {
        let mut tries = ATTENTIONS_MAX;
        loop {
            let data = if reply.is_empty() {
                Data::None
            } else {
                Data::In(reply)
            };
            match self.send(command.name(), &command.cdb(), data, timeout) {
                Err(failure) if failure.cause == Cause::Attention && tries > 1 => tries -= 1,
                sent => return sent,
            }
        }
    }

    pub(super) fn record_ready(&self) {
        lock(&self.state).ready_at = Some(Instant::now());
    }

    pub(super) fn was_ready_within(&self, age: Duration) -> bool {
        let ready_at = lock(&self.state).ready_at;
        ready_at.is_some_and(|at| at.elapsed() < age)
    }

    /// Returns whether the unit responds on this path now, even with a refusal.
    pub(super) fn responds(&self, timeout: Duration) -> bool {
        lock(&self.state).has_responded = false;
        let _any_response_counts = self.probe(timeout);
        lock(&self.state).has_responded
    }

    pub(super) fn lost_write(&self) -> LostWrite {
        lock(&self.state).lost_write
    }

    /// Asks the arbiter to fence this path, unless it has drained in the meantime.
    pub(super) fn request_fence(&self, arbiter: &LogPaths) {
        let mut state = lock(&self.state);
        if state.lost_write == LostWrite::Unreported {
            state.lost_write = LostWrite::Reported;
            arbiter.report(self.id, PathReport::WriteLost);
        }
    }

    pub(super) fn attach_companion(&self, with: Companion) {
        lock(&self.device).accompany(with);
    }

    fn record_outcome(&self, is_write: bool, outcome: &Result<Completion, DeviceError>) {
        let mut state = lock(&self.state);
        let report = |report| {
            if let Some(arbiter) = self.arbiter.get() {
                arbiter.report(self.id, report);
            }
        };
        let status = outcome.as_ref().map(|completion| completion.status);
        if status != Ok(Status::GOOD) {
            state.ready_at = None;
        }
        match status {
            // A host adapter may make up other statuses, such as BUSY.
            Ok(Status::GOOD | Status::CHECK_CONDITION | Status::RESERVATION_CONFLICT) => {
                state.has_responded = true;
                let lost = std::mem::take(&mut state.lost_write);
                if let Some(arbiter) = self.arbiter.get().filter(|_| lost != LostWrite::None) {
                    arbiter.on_write_resolved(self.id);
                }
                if lost == LostWrite::Reported {
                    report(PathReport::Drained);
                }
            }
            Err(DeviceError::TimedOut | DeviceError::Transport(_)) if is_write => {
                state.lost_write = LostWrite::Unreported;
                if let Some(arbiter) = self.arbiter.get() {
                    arbiter.on_write_lost(self.id, &self.name);
                }
            }
            Ok(_) | Err(_) => {}
        }
        if is_write && status == Ok(Status::RESERVATION_CONFLICT) {
            report(PathReport::Conflict);
        }
    }
}

/// A path on which a command can be sent at once.
pub(super) struct IdlePath<'a> {
    path: &'a LunPath,
    device: MutexGuard<'a, Box<dyn Device>>,
}

impl IdlePath<'_> {
    /// Sends one command, and returns the number of bytes transferred.
    pub(super) fn send(
        &mut self,
        name: &str,
        cdb: &Cdb,
        data: Data<'_>,
        timeout: Duration,
    ) -> Result<usize, Failure> {
        let is_write = matches!(data, Data::Out(_));
        let outcome = self.device.execute(cdb, data, timeout);
        self.path.record_outcome(is_write, &outcome);
        match outcome {
            Ok(completion) if completion.status == Status::GOOD => Ok(completion.transferred),
            Ok(completion) => Err(Failure::refused(name, &completion)),
            Err(error) => Err(Failure::unanswered(name, &error)),
        }
    }
}
