//! The outcome of block I/O, independent of the transport.

use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;

/// The outcome of a block read or write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum IoOutcome {
    /// All blocks were transferred.
    Done,
    /// RESERVATION CONFLICT.
    Refused,
    /// Any other error.
    Failed(String),
}

impl IoOutcome {
    /// Describes the outcome, as the reason in a check result.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Done => "the command succeeded".to_owned(),
            Self::Refused => "the command was refused with a reservation conflict".to_owned(),
            Self::Failed(why) => why.clone(),
        }
    }

    /// Converts the outcome to an error, for a failed read that prevents any further check.
    pub(super) fn failure(&self, disk: &str) -> Failure {
        let exit = match self {
            Self::Refused => Exit::Conflict,
            Self::Done | Self::Failed(_) => Exit::Medium,
        };
        Failure::new(
            exit,
            format!("the blocks of {disk} cannot be read: {}", self.describe()),
            format!(
                "qctl disk show {}   (shows the current state)",
                quoted(disk)
            ),
        )
    }
}
