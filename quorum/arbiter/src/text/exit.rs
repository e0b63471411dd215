//! The exit codes of `qctl`, which the service's error responses carry too.
//!
//! Where sg3_utils has an equivalent exit code, `qctl` uses the same number.

use std::process::ExitCode;

/// The program's exit status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// Success, or a positive result of a query.
    Done,
    /// The arguments are invalid. `qctl` does not use clap's default code 2, because 2 means "not
    /// ready" here.
    Usage,
    /// The disk or the cluster service is not ready, or this machine is in no cluster.
    NotReady,
    /// A medium or hardware error.
    Medium,
    /// The disk refused the request.
    IllegalRequest,
    /// The disk reported a unit attention. `qctl` never silently retries a command that changes the
    /// disk.
    Attention,
    /// The disk or its transport does not support the command.
    Unsupported,
    /// The command was aborted.
    Aborted,
    /// COMPARE AND WRITE found a mismatch, or the data read back differs from the data written.
    Miscompare,
    /// The disk or file could not be opened, read or written.
    CannotOpen,
    /// A reservation conflict, or another node won the race.
    Conflict,
    /// The operation timed out. If it was a change, its outcome is unknown.
    TimedOut,
    /// The transport failed or returned a malformed response.
    Transport,
    /// A query had a negative result, or a check found the disk unfit.
    No,
    /// The object that was named does not exist.
    NoSuch,
    /// This node was the owner and lost the disk.
    Lost,
    /// A change that needs `--yes`, or that the present state does not allow.
    Unsafe,
    /// The outcome is unknown, for a reason other than a timeout.
    Unknown,
    /// The disk has keys of another cluster, or of nodes with different timings.
    Foreign,
    /// The status of the command that was run (128 + n on a signal).
    Command(u8),
}

impl Exit {
    /// All of the program's own codes in order, for the table in the manual page.
    pub const ALL: [Self; 19] = [
        Self::Done,
        Self::Usage,
        Self::NotReady,
        Self::Medium,
        Self::IllegalRequest,
        Self::Attention,
        Self::Unsupported,
        Self::Aborted,
        Self::Miscompare,
        Self::CannotOpen,
        Self::Conflict,
        Self::TimedOut,
        Self::Transport,
        Self::No,
        Self::NoSuch,
        Self::Lost,
        Self::Unsafe,
        Self::Unknown,
        Self::Foreign,
    ];

    /// Returns the numeric exit code.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Usage => 1,
            Self::NotReady => 2,
            Self::Medium => 3,
            Self::IllegalRequest => 5,
            Self::Attention => 6,
            Self::Unsupported => 9,
            Self::Aborted => 11,
            Self::Miscompare => 14,
            Self::CannotOpen => 15,
            Self::Conflict => 24,
            Self::TimedOut => 33,
            Self::Transport => 35,
            Self::No => 36,
            Self::NoSuch => 105,
            Self::Lost => 106,
            Self::Unsafe => 107,
            Self::Unknown => 112,
            Self::Foreign => 113,
            Self::Command(status) => status,
        }
    }

    /// Returns a one-line description for the manual page.
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::Done => "success, or the answer is yes",
            Self::Usage => "invalid arguments",
            Self::NotReady => {
                "the disk or the cluster service is not ready, or this machine is in no cluster"
            }
            Self::Medium => "medium or hardware error",
            Self::IllegalRequest => "the disk refused the request",
            Self::Attention => "unit attention; the change was not retried",
            Self::Unsupported => "not supported by the disk or access method",
            Self::Aborted => "the command was aborted",
            Self::Miscompare => "the data read did not match the expected data",
            Self::CannotOpen => "cannot open, read or write",
            Self::Conflict => "reservation conflict, or another node won the race for the disk",
            Self::TimedOut => "timed out; if a change was requested, its OUTCOME IS UNKNOWN",
            Self::Transport => "transport error, or an invalid reply",
            Self::No => "the answer is no; for `disk check`, the disk is unsuitable",
            Self::NoSuch => "no such object",
            Self::Lost => "ownership of the disk was lost",
            Self::Unsafe => {
                "refused: the change needs --yes, or the present state does not allow it"
            }
            Self::Unknown => "OUTCOME UNKNOWN, for a reason other than a timeout",
            Self::Foreign => "refused: another cluster's disk, or mismatched timings",
            Self::Command(_) => "the status of the command that was run",
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}
