//! Maps a disk's response to an exit code, a message and a next step.
//!
//! Every failure states whether anything was changed.

use super::report::Report;
use super::words::quoted;
use schemars::JsonSchema;
use scsi::disk::OpenError;
use scsi::reservation::{Answer, Refusal, Uncertainty, Unsent, Verb};
use scsi::session::CommandError;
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
        let disk = quoted(disk);
        let show = |what| format!("qctl disk show {disk}   ({what})");
        let trace = || format!("qctl --trace disk show {disk}   (every command and its answer)");
        let (exit, next) = match answer {
            Answer::Done(_) => return None,
            Answer::Conflict { .. } => (Exit::Conflict, show("who holds it, who is registered")),
            Answer::Attention(_) => (
                Exit::Attention,
                format!(
                    "the unit attention is now cleared; check what changed with \
                     `qctl disk show {disk}`, then try again"
                ),
            ),
            Answer::Refused(Refusal::Sense(sense)) => (exit_for_sense(sense), trace()),
            Answer::Refused(Refusal::Status(code)) => {
                let exit = match Status(*code) {
                    Status::TASK_ABORTED => Exit::Aborted,
                    _ => Exit::NotReady,
                };
                (exit, "try again later".to_owned())
            }
            Answer::Refused(Refusal::Nvme(status)) => (exit_for_nvme_status(*status), trace()),
            Answer::Refused(Refusal::Function(_)) => (
                Exit::IllegalRequest,
                "check this initiator's permissions on the target; a logical unit reset may be \
                 allowed even if a target reset is not"
                    .to_owned(),
            ),
            Answer::Refused(Refusal::Malformed(_)) => (Exit::Transport, trace()),
            Answer::Unsupported => (
                Exit::Unsupported,
                format!("qctl disk pr capabilities {disk}   (shows what the disk supports)"),
            ),
            Answer::OutcomeUnknown(why) => {
                let exit = match why {
                    Uncertainty::TimedOut => Exit::TimedOut,
                    Uncertainty::Transport(_) if verb.is_read() => Exit::Transport,
                    Uncertainty::Transport(_) => Exit::Unknown,
                };
                if !verb.is_read() {
                    let next = show("shows the current state");
                    return Some(
                        Self::new(exit, answer.describe(verb), next).outcome(Outcome::Unknown),
                    );
                }
                let next = "check the path (dmesg, `qctl disk list`), or increase --timeout";
                (exit, next.to_owned())
            }
            Answer::NotSent(Unsent::NotPermitted(_)) => (
                Exit::CannotOpen,
                "run the command as root, or with the required capability; `qctl disk list` shows \
                 which capabilities are missing"
                    .to_owned(),
            ),
            Answer::NotSent(Unsent::NoPath(_)) => (
                Exit::Transport,
                "`qctl disk list` shows the available paths".to_owned(),
            ),
            Answer::NotSent(Unsent::Busy) => (
                Exit::NotReady,
                format!("wait for the pending command to finish, then run `qctl disk show {disk}`"),
            ),
        };
        Some(Self::new(exit, answer.describe(verb), next))
    }
}

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Self {
        let failure = Self::from_answer(&error.verb, &error.answer, &error.disk);
        failure.expect("an error never has a successful answer")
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
