//! The lowest-level abstraction: a device that executes CDBs and can be reset.
//!
//! Implementations: SG_IO (feature `linux`), the emulated unit (feature `emulated`, and in memory),
//! and the iSCSI initiator.
//!
//! Wrappers, from the inside out: [`fault`] injects the delays and faults of a [`schedule`],
//! [`trace`] reports commands to a listener, and `bounded` enforces the caller's timeout on a
//! device that blocks.

pub mod attentions;
#[cfg(feature = "bounded")]
pub mod bounded;
pub mod fault;
pub mod schedule;
#[cfg(test)]
pub(crate) mod scripted;
pub mod trace;

use crate::reservation::{Attention, ResetScope, Unsent};
use crate::wire::cdb::Cdb;
use crate::wire::sense::Sense;
use crate::wire::status::Status;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// The data phase of a command.
#[derive(Debug)]
pub enum Data<'a> {
    /// No data.
    None,
    /// A buffer for data from the device, which may fill only part of it.
    In(&'a mut [u8]),
    /// Data for the device, which receives all of it.
    Out(&'a [u8]),
}

impl Data<'_> {
    /// Lends the buffer to one try of a command.
    pub const fn reborrow(&mut self) -> Data<'_> {
        match self {
            Self::None => Data::None,
            Self::In(buffer) => Data::In(buffer),
            Self::Out(bytes) => Data::Out(bytes),
        }
    }
}

/// A command that completed with a status.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "the command may have failed; check `status`"]
pub struct Completion {
    /// The SAM status.
    pub status: Status,
    /// The sense data, parsed; present with CHECK CONDITION.
    pub sense: Option<Sense>,
    /// The number of bytes transferred, which never exceeds the buffer's length.
    pub transferred: usize,
}

impl Completion {
    /// Returns the unit attention that the disk has reported instead of executing the command.
    #[must_use]
    pub fn attention(&self) -> Option<Attention> {
        self.sense?.attention()
    }
}

/// Why a command returned no status.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DeviceError {
    /// The command was certainly not executed.
    #[error("the command was not sent: {0}")]
    NotSent(Unsent),
    /// The command timed out. It may have been executed, or may be executed later.
    #[error("timed out; the outcome is unknown")]
    TimedOut,
    /// The transport failed after the command was sent, so it may have been executed.
    #[error("the transport failed, so the outcome is unknown: {0}")]
    Transport(String),
}

/// Why a reset did not succeed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ResetError {
    /// This transport does not support the reset.
    #[error("the transport does not support this type of reset")]
    Unsupported,
    /// The target refused the reset, so it was certainly not performed.
    #[error("the target refused the request: {0}")]
    Refused(String),
    /// The device or its error handler reported a failure.
    #[error("the reset failed: {0}")]
    Failed(String),
    /// An error that can also occur with an ordinary command.
    #[error(transparent)]
    Device(#[from] DeviceError),
}

/// A hook that runs on each thread that sends commands. The thread keeps the returned value until
/// it exits. The hook can set the thread's priority, or hold a lock for as long as a command may be
/// in flight.
pub type Companion = Arc<dyn Fn() -> Box<dyn Any> + Send + Sync>;

/// A device that executes commands on one nexus.
pub trait Device: Send {
    /// Executes one command, and returns within `bound`.
    ///
    /// # Errors
    /// [`DeviceError`] when no status arrived.
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError>;

    /// Performs a reset. It escalates to a wider scope only if `escalate` is set.
    ///
    /// # Errors
    /// [`ResetError`] when the reset was not performed, or may not have been.
    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError>;

    /// Aborts every queued command of every nexus (CLEAR TASK SET).
    ///
    /// # Errors
    /// [`ResetError::Unsupported`] where it cannot be sent.
    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        let _ = bound;
        Err(ResetError::Unsupported)
    }

    /// Runs the hook `with` on each of the device's own command threads, before that thread's next
    /// command. Does nothing if the device has no threads, because callers manage their own
    /// threads.
    fn accompany(&mut self, with: Companion) {
        drop(with);
    }
}

impl<T: Device + ?Sized> Device for Box<T> {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        (**self).execute(cdb, data, bound)
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        (**self).reset(scope, escalate, bound)
    }

    fn clear_task_set(&mut self, bound: Duration) -> Result<(), ResetError> {
        (**self).clear_task_set(bound)
    }

    fn accompany(&mut self, with: Companion) {
        (**self).accompany(with);
    }
}
