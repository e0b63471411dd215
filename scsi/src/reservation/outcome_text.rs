//! Describes the outcome of an operation in a sentence that names the operation.

use super::{Answer, Refusal, Reservation, Uncertainty, Verb};
use crate::wire::status::Status;

impl Answer {
    /// Describes this answer to `verb`.
    #[must_use]
    pub fn describe(&self, verb: &Verb) -> String {
        let name = verb.name();
        match self {
            Self::Done(_) => format!("{name} succeeded"),
            Self::Conflict { holder } => {
                format!(
                    "{name}: reservation conflict{}",
                    describe_holder(holder.as_ref())
                )
            }
            Self::Attention(attention) => format!(
                "{name} was not performed: a unit attention was pending ({:02X}/{:02X}, {})",
                attention.asc,
                attention.ascq,
                attention.describe()
            ),
            Self::Refused(Refusal::Sense(sense)) => format!("{name} was refused: {sense}"),
            Self::Refused(Refusal::Status(code)) => format!("{name} failed with {}", Status(*code)),
            Self::Refused(Refusal::Nvme(status)) => {
                format!("{name} was refused with NVMe status {status:#05x}")
            }
            Self::Refused(Refusal::Function(why)) => {
                format!("{name} was refused by the target: {why}")
            }
            Self::Refused(Refusal::Malformed(why)) => {
                format!("{name} returned an invalid reply: {why}")
            }
            Self::Unsupported => format!("{name} is not supported by this disk or access method"),
            Self::OutcomeUnknown(Uncertainty::TimedOut) => format!("{name} timed out"),
            Self::OutcomeUnknown(Uncertainty::Transport(why)) => {
                format!("{name} failed with a transport error: {why}")
            }
            Self::NotSent(why) => format!("{name} was not sent: {why}"),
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
