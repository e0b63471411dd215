//! Why a command has failed, and what that allows the caller to conclude.

use scsi::device::{Completion, DeviceError};
use scsi::procedures::transient::Transient;
use scsi::reservation::Unsent;
use scsi::wire::sense::key;
use scsi::wire::status::Status;
use std::io::{self, ErrorKind};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    /// A medium error. No other cause implies that the blocks are damaged.
    Medium,
    Attention,
    Conflict,
    /// The unit refuses a field of the command, perhaps its length.
    InvalidField,
    /// There is no path, or the host adapter refuses the length.
    NotSent,
    /// This process may not use the device, or the device cannot hold a log safely.
    NotPermitted,
    TimedOut,
    /// The controller behind the path is changing its state, and may soon respond again.
    Transition,
    /// The connection was lost, or the path or the unit is busy or not ready.
    Unavailable,
    Other,
}

impl Cause {
    /// Returns whether the same command might succeed on another path.
    pub(super) const fn may_be_the_path(self) -> bool {
        match self {
            Self::Medium | Self::Attention | Self::InvalidField => false,
            Self::Conflict
            | Self::NotSent
            | Self::NotPermitted
            | Self::TimedOut
            | Self::Transition
            | Self::Unavailable
            | Self::Other => true,
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct Failure {
    pub(super) cause: Cause,
    text: String,
}

impl Failure {
    pub(super) fn unanswered(command: &str, error: &DeviceError) -> Self {
        let cause = match error {
            DeviceError::NotSent(Unsent::Busy) | DeviceError::Transport(_) => Cause::Unavailable,
            DeviceError::NotSent(Unsent::NoPath(_)) => Cause::NotSent,
            DeviceError::NotSent(Unsent::NotPermitted(why)) => {
                let (cause, text) = (
                    Cause::NotPermitted,
                    format!("block I/O is not permitted: {why}"),
                );
                return Self { cause, text };
            }
            DeviceError::TimedOut => Cause::TimedOut,
        };
        let text = format!("{command}: {error}");
        Self { cause, text }
    }

    pub(super) fn refused(command: &str, completion: &Completion, is_read: bool) -> Self {
        let transient = Transient::of_completion(completion, is_read);
        let sense = completion.sense.as_ref();
        let cause = match (completion.status, sense.map(|sense| sense.key)) {
            _ if transient == Some(Transient::Transition) => Cause::Transition,
            (Status::RESERVATION_CONFLICT, _) => Cause::Conflict,
            (Status::BUSY | Status::TASK_SET_FULL, _) => Cause::Unavailable,
            (_, Some(key::NOT_READY)) => Cause::Unavailable,
            (_, Some(key::MEDIUM_ERROR)) => Cause::Medium,
            (_, Some(key::UNIT_ATTENTION)) => Cause::Attention,
            _ if sense.is_some_and(|sense| sense.is_invalid_field() && !sense.deferred) => {
                Cause::InvalidField
            }
            _ => Cause::Other,
        };
        let sense = sense.map_or_else(String::new, |sense| format!(", {sense}"));
        let text = format!("{command}: {}{sense}", completion.status);
        Self { cause, text }
    }
}

/// `qlog` treats `InvalidData` as damage. It retries none of these error kinds, because
/// [`super::Lun`] has already retried where that is safe.
impl From<Failure> for io::Error {
    fn from(failure: Failure) -> Self {
        let kind = match failure.cause {
            Cause::Medium => ErrorKind::InvalidData,
            Cause::Conflict => ErrorKind::PermissionDenied,
            Cause::InvalidField | Cause::NotPermitted => ErrorKind::Unsupported,
            Cause::NotSent => ErrorKind::InvalidInput,
            Cause::TimedOut | Cause::Transition | Cause::Unavailable => ErrorKind::HostUnreachable,
            Cause::Attention | Cause::Other => ErrorKind::NotConnected,
        };
        Self::new(kind, failure.text)
    }
}
