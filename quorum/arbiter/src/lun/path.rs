//! One path to a logical unit: sends commands, and remembers whether a write on it may still land.
//!
//! The devices of [`scsi::disk`] complete no command while an earlier write of theirs is
//! unresolved. Any response from the unit therefore shows that the path has *drained*. GOOD without
//! data is no such response, because Hyper-V's driver also reports some failures that way.

use super::failure::{Cause, Failure};
use super::{READ_CAPACITY, attention, lock};
use crate::arbiter::LogPaths;
use quorum_protocol::arbitration::{PathId, PathReport};
use scsi::device::attentions::{ATTENTIONS_MAX, drain};
use scsi::device::{Companion, Completion, Data, Device, DeviceError, ResetError};
use scsi::procedures::busy;
use scsi::procedures::transient::Transient;
use scsi::reservation::{ResetScope, Unsent};
use scsi::wire::capacity::ALLOCATION_LENGTH_16;
use scsi::wire::cdb::{Cdb, Command};
use scsi::wire::sense::key;
use scsi::wire::status::Status;
use std::cell::Cell;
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
    /// Whether the unit has another path, on which a read can be tried instead.
    has_alternative: bool,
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

/// Stands in for a device that has been closed.
struct Closed;

impl Device for Closed {
    fn execute(&mut self, _: &Cdb, _: Data<'_>, _: Duration) -> Result<Completion, DeviceError> {
        Err(DeviceError::NotSent(Unsent::NoPath("it is closed".into())))
    }

    fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
        Err(ResetError::Unsupported)
    }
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

    pub(super) fn record_alternative(&self) {
        lock(&self.state).has_alternative = true;
    }

    /// Sends one command that changes nothing, and returns the number of bytes transferred.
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
        let mut sent = self.send_ignoring_attentions(&Command::TestUnitReady, &mut [], timeout);
        if sent.is_ok() && self.lost_write() != LostWrite::None {
            sent = self.request_data(timeout);
        }
        match sent {
            // Before SPC-4, this command conflicts on a path that is not registered.
            Err(failure) if failure.cause != Cause::Conflict => Err(failure),
            Ok(_) | Err(_) => {
                self.record_ready();
                Ok(())
            }
        }
    }

    /// Sends a command whose success only the unit itself can report.
    fn request_data(&self, timeout: Duration) -> Result<usize, Failure> {
        let mut reply = [0; ALLOCATION_LENGTH_16 as usize];
        self.send_ignoring_attentions(&READ_CAPACITY, &mut reply, timeout)
    }

    /// Sends a command that changes nothing, and repeats it after each unit attention.
    pub(super) fn send_ignoring_attentions(
        &self,
        command: &Command,
        reply: &mut [u8],
        timeout: Duration,
    ) -> Result<usize, Failure> {
        let send = || {
            let data = if reply.is_empty() {
                Data::None
            } else {
                Data::In(reply)
            };
            self.send(command.name(), &command.cdb(), data, timeout)
        };
        drain(send, |sent| {
            sent.as_ref().is_err_and(|it| it.cause == Cause::Attention)
        })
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
        if self.probe(timeout).is_ok() && !lock(&self.state).has_responded {
            let _any_response_counts = self.request_data(timeout);
        }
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

    pub(super) fn close(&self) {
        let _open = std::mem::replace(&mut *lock(&self.device), Box::new(Closed));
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
            Ok(Status::GOOD) if outcome.as_ref().is_ok_and(|done| done.transferred == 0) => {}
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
    /// Sends one command that changes nothing, and returns the number of bytes transferred.
    pub(super) fn send(
        &mut self,
        name: &str,
        cdb: &Cdb,
        data: Data<'_>,
        timeout: Duration,
    ) -> Result<usize, Failure> {
        self.send_with_repeats(name, cdb, data, timeout, true, || true)
    }

    /// Sends a write or a flush, and asks `may_repeat` before each further try. It waits for a
    /// transition even if the unit has other paths, because none of them could take its place.
    pub(super) fn send_while(
        &mut self,
        name: &str,
        cdb: &Cdb,
        data: Data<'_>,
        timeout: Duration,
        may_repeat: impl Fn() -> bool,
    ) -> Result<usize, Failure> {
        self.send_with_repeats(name, cdb, data, timeout, false, may_repeat)
    }

    fn send_with_repeats(
        &mut self,
        name: &str,
        cdb: &Cdb,
        mut data: Data<'_>,
        timeout: Duration,
        is_read: bool,
        may_repeat: impl Fn() -> bool,
    ) -> Result<usize, Failure> {
        let is_write = matches!(data, Data::Out(_));
        let is_only_path = !is_read || !lock(&self.path.state).has_alternative;
        let send = |left| self.device.execute(cdb, data.reborrow(), left);
        let attentions = Cell::new(0);
        let is_awaited = |done: &Completion| {
            if attention::is_harmless(done) {
                return attentions.replace(attentions.get() + 1) < ATTENTIONS_MAX;
            }
            Transient::of_completion(done, is_read).is_some_and(|why| why.is_awaited(is_only_path))
        };
        let was_busy = |sent: &Result<Completion, _>| sent.as_ref().is_ok_and(is_awaited);
        let arbiter = self.path.arbiter.get().filter(|_| is_write);
        arbiter.inspect(|arbiter| arbiter.on_write_begun(&self.path.name));
        let outcome = busy::repeat(timeout, send, was_busy, may_repeat);
        let outcome = outcome.and_then(|done| interpret(done, &data));
        self.path.record_outcome(is_write, &outcome);
        arbiter.inspect(|arbiter| arbiter.on_write_ended());
        match outcome {
            Ok(completion) if completion.status == Status::GOOD => Ok(completion.transferred),
            Ok(completion) => Err(Failure::refused(name, &completion, is_read)),
            Err(error) => Err(Failure::unanswered(name, &error)),
        }
    }
}

/// Gives a completion the status GOOD if, and only if, the command has done its work.
fn interpret(mut done: Completion, data: &Data<'_>) -> Result<Completion, DeviceError> {
    let sense = done
        .sense
        .filter(|_| done.status == Status::CHECK_CONDITION);
    if sense.is_some_and(|sense| sense.key == key::RECOVERED_ERROR && !sense.deferred) {
        done.status = Status::GOOD;
    }
    if let Data::Out(bytes) = data
        && done.status == Status::GOOD
        && done.transferred != bytes.len()
    {
        // The status may be the host adapter's, so the write may still be on its way.
        let (moved, all) = (done.transferred, bytes.len());
        return Err(DeviceError::Transport(format!(
            "only {moved} of {all} bytes were transferred"
        )));
    }
    Ok(done)
}
