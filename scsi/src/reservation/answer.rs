//! The results of reservation operations.

use super::{Attention, Capabilities, PersistentState, Reservation};
use crate::wire::sense::Sense;

/// The result of a successful operation.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Reply {
    /// GOOD, without data.
    Good,
    /// The result of `ReadState`.
    State(PersistentState),
    /// The result of `ReadCapabilities`.
    Capabilities(Capabilities),
}

/// Why the disk refused an operation, other than a conflict or a unit attention.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Refusal {
    /// CHECK CONDITION: the sense says why.
    Sense(Sense),
    /// A status without sense, by its SAM code (BUSY, TASK SET FULL, ACA ACTIVE, …).
    Status(u8),
    /// An NVMe status (SCT and SC in bits 10 to 0).
    Nvme(u16),
    /// The target refused a reset or CLEAR TASK SET, with this response.
    Function(String),
    /// The reply was invalid or truncated.
    Malformed(String),
}

/// Why an operation's outcome is unknown.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Uncertainty {
    /// The caller's timeout expired. The command may still take effect later.
    TimedOut,
    /// The transport failed after the command was sent.
    Transport(String),
}

/// Why an operation definitely did not reach the disk.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Unsent {
    /// The process lacks a privilege; the text names it (`CAP_SYS_RAWIO`).
    NotPermitted(String),
    /// The path is gone, or there is no connection.
    NoPath(String),
    /// The path is still busy with an earlier command that timed out.
    Busy,
}

/// The outcome of one operation.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[must_use = "the disk may have refused the operation"]
pub enum Answer {
    /// The operation succeeded.
    Done(Reply),
    /// RESERVATION CONFLICT: another nexus holds the reservation, or the key does not match.
    Conflict {
        /// The holder, if the disk reports it.
        holder: Option<Reservation>,
    },
    /// The disk did not perform the operation, because a unit attention was pending. Only
    /// operations that change the disk fail this way. A read drains a limited number of attentions
    /// and reports them in [`Exchange::attentions`].
    Attention(Attention),
    /// Refused by the disk.
    Refused(Refusal),
    /// The disk or the backend does not support the operation.
    Unsupported,
    /// The change may or may not have happened, or may still happen. The caller must read the state
    /// to find out.
    OutcomeUnknown(Uncertainty),
    /// Certainly not performed.
    NotSent(Unsent),
}

/// An operation's outcome, and the unit attentions drained while performing it.
///
/// Ignoring one is a compiler warning:
///
/// ```compile_fail
/// #![deny(unused_must_use)]
/// fn send(path: &mut scsi::disk::Path, verb: &scsi::reservation::Verb) {
///     path.reservations.perform(verb, std::time::Duration::from_secs(5));
/// }
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[must_use = "the disk may have refused the operation; check `answer`"]
pub struct Exchange {
    /// The operation's outcome.
    pub answer: Answer,
    /// Attentions that were drained by a read, oldest first.
    pub attentions: Vec<Attention>,
}

impl From<Answer> for Exchange {
    fn from(answer: Answer) -> Self {
        Self {
            answer,
            attentions: Vec::new(),
        }
    }
}

/// Formats the reason for operators.
impl std::fmt::Display for Unsent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotPermitted(what) => write!(f, "not permitted: {what}"),
            Self::NoPath(why) => write!(f, "no path: {why}"),
            Self::Busy => f.write_str("the path is still busy with a command that timed out"),
        }
    }
}

/// Formats the outcome for operators, without the data of a successful read.
impl std::fmt::Display for Answer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Done(_) => f.write_str("success"),
            Self::Conflict { .. } => f.write_str("reservation conflict"),
            Self::Attention(_) => f.write_str("unit attention"),
            Self::Refused(Refusal::Sense(sense)) => write!(
                f,
                "refused: sense {:x}/{:02x}/{:02x}",
                sense.key, sense.asc, sense.ascq
            ),
            Self::Refused(Refusal::Status(status)) => write!(f, "refused: status {status:#04x}"),
            Self::Refused(Refusal::Nvme(status)) => write!(f, "refused: NVMe {status:#05x}"),
            Self::Refused(Refusal::Function(why)) => write!(f, "refused: {why}"),
            Self::Refused(Refusal::Malformed(why)) => write!(f, "malformed reply: {why}"),
            Self::Unsupported => f.write_str("unsupported"),
            Self::OutcomeUnknown(Uncertainty::TimedOut) => {
                f.write_str("timed out, the outcome is unknown")
            }
            Self::OutcomeUnknown(Uncertainty::Transport(why)) => {
                write!(f, "the transport failed, the outcome is unknown: {why}")
            }
            Self::NotSent(why) => write!(f, "not sent: {why}"),
        }
    }
}
