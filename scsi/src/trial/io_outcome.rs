//! The outcome of block I/O, independent of the transport.

/// The outcome of a block read or write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IoOutcome {
    /// All blocks were transferred.
    Done,
    /// RESERVATION CONFLICT.
    Refused,
    /// Any other error.
    Failed(String),
}

impl IoOutcome {
    /// Describes the outcome, as the reason in a check result.
    pub fn describe(&self) -> String {
        match self {
            Self::Done => "the command succeeded".to_owned(),
            Self::Refused => "the command was refused with a reservation conflict".to_owned(),
            Self::Failed(why) => why.clone(),
        }
    }
}
