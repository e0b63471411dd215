//! Maps a disk's response to an exit code, a message and a next step.
//!
//! Every failure states whether anything was changed.

use super::report::Report;
use super::words::quoted;
use schemars::JsonSchema;
use scsi::disk::OpenError;
use scsi::reservation::{Answer, Refusal, Reservation, Uncertainty, Unsent, Verb};
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use quorum_arbiter::text::exit::Exit;

/// Whether anything was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// Nothing was changed.
    None,
    /// The change may or may not have taken effect.
    Unknown,
    /// The change took effect, completely or in part, before the failure occurred.
    Done,
}

impl Outcome {
    /// Returns the name used in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Unknown => "unknown",
            Self::Done => "done",
        }
    }

    /// Returns the warning to show the user, if any.
    pub(crate) const fn warning(self) -> Option<&'static str> {
        match self {
            Self::None => None,
            Self::Unknown => Some(
                "OUTCOME UNKNOWN: the change may or may not have happened, or may happen later",
            ),
            Self::Done => Some("changes made before this error have taken effect"),
        }
    }
}

/// A failed command's exit code, message and suggested next step.
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// Whether anything was changed.
    pub outcome: Outcome,
    /// What happened, in one sentence or two.
    pub message: String,
    /// What to do next.
    pub next: String,
    /// A partial result, such as a plan or a change that was made.
    pub report: Option<Box<dyn Report>>,
}

/// Why a command failed.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct FailureDocument {
    /// The exit code.
    #[schemars(range(min = 1))]
    code: u8,
    outcome: Outcome,
    /// What happened.
    message: String,
    /// What to do next.
    next: String,
}

impl FailureDocument {
    /// Converts the failure of another `qctl` process. `source` is put before its message.
    pub(crate) fn into_failure(self, source: &str) -> Failure {
        let mut exits = Exit::ALL.into_iter().filter(|exit| *exit != Exit::Done);
        let exit = exits.find(|exit| exit.code() == self.code);
        let message = format!("{source}: {}", self.message);
        Failure::new(exit.unwrap_or(Exit::Transport), message, self.next).outcome(self.outcome)
    }
}

impl Failure {
    /// Creates a failure that changed nothing.
    pub fn new(exit: Exit, message: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            exit,
            outcome: Outcome::None,
            message: message.into(),
            next: next.into(),
            report: None,
        }
    }

    /// Creates a failure for invalid arguments that clap cannot detect.
    pub fn usage(message: impl Into<String>, next: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message, next)
    }

    /// Sets the outcome.
    #[must_use]
    pub fn outcome(mut self, outcome: Outcome) -> Self {
        self.outcome = outcome;
        self
    }

    /// Attaches a partial result.
    #[must_use]
    pub fn with_report(mut self, report: impl Report + 'static) -> Self {
        self.report = Some(Box::new(report));
        self
    }

    /// Returns the `error` field of a document.
    pub(crate) fn document(&self) -> FailureDocument {
        FailureDocument {
            code: self.exit.code(),
            outcome: self.outcome,
            message: self.message.clone(),
            next: self.next.clone(),
        }
    }

    pub fn json(&self) -> Value {
        json!(self.document())
    }

    /// Converts an error from opening a disk.
    pub(crate) fn from_open_error(error: &OpenError) -> Self {
        let exit = match error {
            OpenError::BadName { .. }
            | OpenError::Partition { .. }
            | OpenError::NotADisk { .. } => Exit::Usage,
            OpenError::NoSuchObject { .. }
            | OpenError::NoSuchTarget { .. }
            | OpenError::NoSuchLun { .. } => Exit::NoSuch,
            OpenError::NoReservations { .. } | OpenError::NotBuilt { .. } => Exit::Unsupported,
            OpenError::NotPermitted { .. }
            | OpenError::CannotOpen { .. }
            | OpenError::LoginRefused { .. } => Exit::CannotOpen,
            OpenError::TimedOut { .. } => Exit::TimedOut,
            OpenError::Transport { .. } => Exit::Transport,
        };
        Self::new(exit, error.to_string(), error.next_step())
    }

    /// Converts the disk's response to `verb` into a failure. Returns `None` if the operation
    /// succeeded.
    ///
    /// `disk` is the name that the user gave, and is used in the next step.
    pub(crate) fn from_answer(verb: &Verb, answer: &Answer, disk: &str) -> Option<Self> {
        let name = verb.name();
        Some(match answer {
            Answer::Done(_) => return None,
            Answer::Conflict { holder } => Self::new(
                Exit::Conflict,
                format!(
                    "{name}: reservation conflict{}",
                    describe_holder(holder.as_ref())
                ),
                format!(
                    "qctl disk show {}   (who holds it, who is registered)",
                    quoted(disk)
                ),
            ),
            Answer::Attention(attention) => Self::new(
                Exit::Attention,
                format!(
                    "{name} was not performed: a unit attention was pending \
                     ({:02X}/{:02X}, {})",
                    attention.asc,
                    attention.ascq,
                    super::words::describe_attention(*attention)
                ),
                format!(
                    "the unit attention is now cleared; check what changed with `qctl disk show {}`, \
                     then try again",
                    quoted(disk)
                ),
            ),
            Answer::Refused(refusal) => Self::from_refusal(name, refusal, disk),
            Answer::Unsupported => Self::new(
                Exit::Unsupported,
                format!("{name} is not supported by this disk or access method"),
                format!(
                    "qctl disk pr capabilities {}   (shows what the disk supports)",
                    quoted(disk)
                ),
            ),
            Answer::OutcomeUnknown(why) => Self::from_uncertainty(verb, why, disk),
            Answer::NotSent(why) => Self::from_unsent(name, why, disk),
        })
    }

    fn from_refusal(name: &str, refusal: &Refusal, disk: &str) -> Self {
        let show = format!(
            "qctl --trace disk show {}   (every command and its answer)",
            quoted(disk)
        );
        match refusal {
            Refusal::Sense(sense) => Self::new(
                exit_for_sense(sense),
                format!("{name} was refused: {sense}"),
                show,
            ),
            Refusal::Status(code) => {
                let status = Status(*code);
                let exit = match status {
                    Status::TASK_ABORTED => Exit::Aborted,
                    _ => Exit::NotReady,
                };
                Self::new(
                    exit,
                    format!("{name} failed with {status}"),
                    "try again later",
                )
            }
            Refusal::Nvme(status) => Self::new(
                exit_for_nvme_status(*status),
                format!("{name} was refused with NVMe status {status:#05x}"),
                show,
            ),
            Refusal::Function(why) => Self::new(
                Exit::IllegalRequest,
                format!("{name} was refused by the target: {why}"),
                "check this initiator's permissions on the target; a logical unit reset may be allowed \
                 even if a target reset is not",
            ),
            Refusal::Malformed(why) => Self::new(
                Exit::Transport,
                format!("{name} returned an invalid reply: {why}"),
                show,
            ),
        }
    }

    fn from_uncertainty(verb: &Verb, why: &Uncertainty, disk: &str) -> Self {
        let name = verb.name();
        let changes = !verb.is_read();
        let (exit, message) = match why {
            Uncertainty::TimedOut => (Exit::TimedOut, format!("{name} timed out")),
            Uncertainty::Transport(why) if changes => (
                Exit::Unknown,
                format!("{name} failed with a transport error: {why}"),
            ),
            Uncertainty::Transport(why) => (
                Exit::Transport,
                format!("{name} failed with a transport error: {why}"),
            ),
        };
        if changes {
            Self::new(
                exit,
                message,
                format!(
                    "qctl disk show {}   (shows the current state)",
                    quoted(disk)
                ),
            )
            .outcome(Outcome::Unknown)
        } else {
            Self::new(
                exit,
                message,
                "check the path (dmesg, `qctl disk list`), or increase --timeout",
            )
        }
    }

    fn from_unsent(name: &str, why: &Unsent, disk: &str) -> Self {
        match why {
            Unsent::NotPermitted(_) => Self::new(
                Exit::CannotOpen,
                format!("{name} was not sent: {why}"),
                "run the command as root, or with the required capability; `qctl disk list` shows which capabilities are missing",
            ),
            Unsent::NoPath(_) => Self::new(
                Exit::Transport,
                format!("{name} was not sent: {why}"),
                "`qctl disk list` shows the available paths",
            ),
            Unsent::Busy => Self::new(
                Exit::NotReady,
                format!("{name} was not sent: {why}"),
                format!(
                    "wait for the pending command to finish, then run `qctl disk show {}`",
                    quoted(disk)
                ),
            ),
        }
    }
}

fn describe_holder(holder: Option<&Reservation>) -> String {
    match holder {
        None => String::new(),
        Some(Reservation { key: None, kind }) => {
            format!(" with a {} reservation", kind.full_name())
        }
        Some(Reservation {
            key: Some(key),
            kind,
        }) => format!(" with the {} reservation of {key}", kind.full_name()),
    }
}

/// Maps a sense key (SPC-4 4.5.6) to an exit code, as sg3_utils does.
fn exit_for_sense(sense: &Sense) -> Exit {
    match (sense.key, sense.asc) {
        (0x2, _) => Exit::NotReady,
        (0x3 | 0x4, _) => Exit::Medium,
        (0x5, 0x20) => Exit::Unsupported,
        (0x6, _) => Exit::Attention,
        (0xb, _) => Exit::Aborted,
        (0xe, _) => Exit::Miscompare,
        _ => Exit::IllegalRequest,
    }
}

/// Maps an NVMe status (NVMe 2.0 figure "Generic Command Status Values") to an exit code.
fn exit_for_nvme_status(status: u16) -> Exit {
    match status & 0x7ff {
        0x001 => Exit::Unsupported,
        0x007 | 0x01b => Exit::Aborted,
        0x021 | 0x022 | 0x082 | 0x301..=0x303 => Exit::NotReady,
        0x083 => Exit::Conflict,
        0x285 => Exit::Miscompare,
        0x280..=0x2ff => Exit::Medium,
        _ => Exit::IllegalRequest,
    }
}
