//! A device wrapper that enforces the caller's timeout.

use super::worker::{CallOutcome, StartError, Worker};
use crate::device::{Companion, Completion, Data, Device, DeviceError, ResetError};
use crate::reservation::{ResetScope, Unsent};
use crate::wire::cdb::Cdb;
use std::convert::Infallible;
use std::time::Duration;

/// A reply from the device's thread.
#[derive(Debug)]
enum Reply {
    /// The result of a command, and the bytes that the device sent.
    Executed(Result<Completion, DeviceError>, Vec<u8>),
    /// The result of a reset or of CLEAR TASK SET.
    Reset(Result<(), ResetError>),
}

/// A device that runs on its own thread.
pub struct BoundedDevice {
    worker: Worker<Box<dyn Device>, Reply>,
}

impl BoundedDevice {
    /// Moves the device to its own thread.
    ///
    /// # Errors
    /// [`StartError::NoThread`].
    pub fn start(name: &str, device: Box<dyn Device>) -> Result<Self, StartError<Infallible>> {
        Worker::start(name, device).map(|worker| Self { worker })
    }

    /// Returns whether the last command has returned.
    #[cfg(feature = "linux")]
    pub(super) fn is_idle(&mut self) -> bool {
        !self.worker.has_outstanding()
    }

    /// Converts the outcome of a call into its reply or an error.
    fn finish_call(&mut self, called: CallOutcome<Reply>) -> Result<Reply, DeviceError> {
        // Discard any late reply. No caller wants its data, and callers learn the command's effect
        // by reading the disk's state.
        drop(self.worker.take_late_reply());
        match called {
            CallOutcome::Replied(reply) => Ok(reply),
            CallOutcome::TimedOut => Err(DeviceError::TimedOut),
            CallOutcome::Busy => Err(DeviceError::NotSent(Unsent::Busy)),
            CallOutcome::Gone => Err(DeviceError::Transport(
                "the device's thread died".to_owned(),
            )),
        }
    }

    fn run_reset(
        &mut self,
        bound: Duration,
        job: impl FnOnce(&mut Box<dyn Device>) -> Result<(), ResetError> + Send + 'static,
    ) -> Result<(), ResetError> {
        let called = self
            .worker
            .call(bound, move |device| Reply::Reset(job(device)));
        match self.finish_call(called)? {
            Reply::Reset(outcome) => outcome,
            Reply::Executed(..) => unreachable!("a reply always matches its call"),
        }
    }
}

/// An owned copy of a command's data phase, which can be sent to the worker thread.
enum OwnedData {
    None,
    In(usize),
    Out(Vec<u8>),
}

impl Device for BoundedDevice {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let cdb = *cdb;
        let (owned, buffer) = match data {
            Data::None => (OwnedData::None, None),
            Data::In(buffer) => (OwnedData::In(buffer.len()), Some(buffer)),
            Data::Out(bytes) => (OwnedData::Out(bytes.to_vec()), None),
        };
        let called = self.worker.call(bound, move |device| match owned {
            OwnedData::None => Reply::Executed(device.execute(&cdb, Data::None, bound), Vec::new()),
            OwnedData::Out(bytes) => {
                Reply::Executed(device.execute(&cdb, Data::Out(&bytes), bound), Vec::new())
            }
            OwnedData::In(length) => {
                let mut bytes = vec![0; length];
                let outcome = device.execute(&cdb, Data::In(&mut bytes), bound);
                Reply::Executed(outcome, bytes)
            }
        });
        match self.finish_call(called)? {
            Reply::Executed(outcome, bytes) => {
                let completion = outcome?;
                if let Some(buffer) = buffer {
                    let arrived = completion.transferred.min(buffer.len());
                    buffer[..arrived].copy_from_slice(&bytes[..arrived]);
                }
                Ok(completion)
            }
            Reply::Reset(_) => unreachable!("a reply always matches its call"),
        }
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        self.run_reset(bound, move |device| device.reset(scope, escalate, bound))
    }

    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        self.run_reset(bound, move |device| device.clear_task_set(bound))
    }

    fn accompany(&mut self, with: Companion) {
        self.worker.add_companion(with);
    }
}
