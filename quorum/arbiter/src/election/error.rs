//! The error of an election, and how the errors of the lower layers map to it.

use super::InDoubt;
use crate::arbiter::{LockError, StartError};
use crate::log::LogError;
use crate::setup::SetupError;
use qlog::{ClaimError, OpenError, StoreError};
use quorum_protocol::arbitration::{Refused, Stopped};
use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

/// Why an operation failed. Its text gives the cause and the next step.
#[derive(Clone)]
pub struct Error {
    kind: ErrorKind,
    cause: Arc<dyn StdError + Send + Sync>,
    advice: Option<Advice>,
    in_doubt: Option<InDoubt>,
}

/// The next step, for the author of a program and for the operator of `qctl elect`.
#[derive(Clone, Copy)]
struct Advice {
    in_program: &'static str,
    on_command_line: &'static str,
}

/// What a program can conclude from an [`Error`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// An argument is invalid, or differs from that of the other nodes.
    InvalidInput,
    /// The disk is used by something else, or holds other data.
    InUse,
    /// The disk is blank, and has either lost its log or may not get one.
    NoLog,
    /// The disk lacks a feature that an election needs.
    Unsupported,
    /// The disk cannot be opened, read or written at present.
    Unavailable,
    /// The log is damaged, or the state cannot be rebuilt from it.
    BadLog,
    /// This node does not lead. The record, if any, was not written.
    NotLeader,
    /// A commit was interrupted, usually by the end of the term. Its record may be stored, and
    /// may even reach the disk later, so [`Election::read`](super::Election::read) proves nothing.
    /// A successful [`Leader::read`](super::Leader::read) shows whether it took effect, and so does
    /// [`Election::settle`](super::Election::settle) on any node.
    OutcomeUnknown,
    /// The state rejected the record, or the log has no room for it. It was not written.
    /// [`Error::rejection`] gives the reason.
    Rejected,
    /// Too many requests are waiting. The record, if any, was not written.
    Busy,
    /// This host denied a thread or a file, or a callback panicked or hangs. A shortage of threads
    /// or file descriptors at the start of a campaign appears as [`Self::Unavailable`].
    Host,
}

/// Why a commit was [rejected](ErrorKind::Rejected).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Rejection {
    /// [`State::apply`](super::State::apply) returned an error, which is this error's `source`.
    ByState,
    /// The record exceeds the log's limit.
    RecordTooLarge,
    /// The changed state would not fit in the log.
    LogFull,
}

impl Error {
    /// Returns the kind of failure.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns why a commit was rejected. It is `None` for all other errors, and if the state
    /// cannot restore its own snapshot.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "the rest are no rejections")]
    pub fn rejection(&self) -> Option<Rejection> {
        let cause = self.cause.downcast_ref::<StoreError>();
        match cause.filter(|_| self.kind == ErrorKind::Rejected)? {
            StoreError::Rejected(_) => Some(Rejection::ByState),
            StoreError::RecordTooLarge { .. } => Some(Rejection::RecordTooLarge),
            StoreError::StateTooLarge { .. } => Some(Rejection::LogFull),
            _ => None,
        }
    }

    /// Returns whether the same call may succeed later, or on the next leader, without a change to
    /// the program or the disk's contents. Repeating it is then safe.
    ///
    /// [`ErrorKind::OutcomeUnknown`] is not transient, because a repeated commit may be stored
    /// twice. A campaign waits out transient errors, and never returns one.
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        matches!(
            self.kind,
            ErrorKind::Unavailable | ErrorKind::NotLeader | ErrorKind::Busy
        )
    }

    /// Returns what [`Election::settle`](super::Election::settle) needs after
    /// [`ErrorKind::OutcomeUnknown`]. It is `None` for all other errors, and if a closure waited
    /// for its own election, in which case the operation stays queued and normally takes effect
    /// after the closure returns. `None` alone therefore does not mean that nothing is stored.
    #[must_use]
    pub const fn in_doubt(&self) -> Option<InDoubt> {
        self.in_doubt
    }

    /// Returns the cause and the next step, as `qctl elect` shows them.
    #[doc(hidden)]
    #[must_use]
    pub fn for_command_line(&self) -> (String, Option<&'static str>) {
        let advice = self.advice.map(|it| it.on_command_line);
        (self.cause.to_string(), advice)
    }

    pub(super) fn new(kind: ErrorKind, cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self {
            kind,
            cause: Arc::from(cause.into()),
            advice: None,
            in_doubt: None,
        }
    }

    pub(super) const fn advise(self, advice: &'static str) -> Self {
        self.advise_each(advice, advice)
    }

    pub(super) const fn advise_each(
        mut self,
        in_program: &'static str,
        on_command_line: &'static str,
    ) -> Self {
        self.advice = Some(Advice {
            in_program,
            on_command_line,
        });
        self
    }

    pub(super) const fn doubting(mut self, commit: InDoubt) -> Self {
        self.in_doubt = Some(commit);
        self
    }

    /// Returns whether blocks of the log are bad, whichever program reads them.
    pub(super) fn is_damage(&self) -> bool {
        let cause = self.cause.downcast_ref::<OpenError>();
        self.kind == ErrorKind::BadLog
            && matches!(cause, Some(OpenError::Corrupt(_) | OpenError::Read { .. }))
    }

    pub(super) fn unavailable(cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::new(ErrorKind::Unavailable, cause).advise("check the disk with `qctl disk show`")
    }

    pub(super) fn not_leader(why: impl fmt::Display) -> Self {
        Self::new(ErrorKind::NotLeader, format!("not the leader: {why}"))
    }

    /// Returns the error of commits that the end of `term` has interrupted.
    pub(super) fn interrupted(term: u64, why: &'static str) -> Self {
        Self::new(ErrorKind::OutcomeUnknown, why)
            .advise_each(
                "call `Election::settle` before repeating a commit",
                "settle the term before repeating the write",
            )
            .doubting(InDoubt::new(term, None))
    }

    /// Returns the error of a request that comes after the term ended for this reason.
    pub(super) fn not_leader_since(reason: &Self) -> Self {
        Self {
            kind: ErrorKind::NotLeader,
            in_doubt: None,
            ..reason.clone()
        }
    }

    pub(super) fn nested_wait(kind: ErrorKind) -> Self {
        Self::new(kind, "a closure cannot wait for its own election")
            .advise("return the `Pending` from the closure, and wait for it outside")
    }

    pub(super) fn thread_failed() -> Self {
        let why = "a thread of the election panicked or could not start";
        Self::new(ErrorKind::Host, why).advise("check the program's error output and its limits")
    }

    pub(super) fn from_setup(error: SetupError) -> Self {
        match error {
            SetupError::SharedContent(_) => Self::new(ErrorKind::InUse, error).advise_each(
                "use another disk, or see `Builder::accept_shared_content`",
                "use another disk, or see --accept-shared-content",
            ),
            SetupError::InUse(_) | SetupError::HiddenMount(_) | SetupError::OpenForWriting(_) => {
                Self::new(ErrorKind::InUse, error).advise("use a disk that nothing else uses")
            }
            SetupError::Attached(_) => {
                Self::new(ErrorKind::InUse, error).advise("name the block device, or detach it")
            }
            SetupError::OtherDisk(_) | SetupError::OpenHangs(_) | SetupError::FlushHangs(_) => {
                Self::unavailable(error)
            }
            SetupError::MovedDisk(_) => Self::new(ErrorKind::InvalidInput, error).advise_each(
                "name that disk; if all nodes have changed to the new one, see \
                 `Builder::accept_wwid`",
                "name that disk; if all nodes have changed to the new one, pass --wwid",
            ),
            SetupError::NotEnforced(_) | SetupError::Unfit(_) => {
                Self::new(ErrorKind::Unsupported, error)
                    .advise("use a disk that enforces reservations")
            }
            SetupError::Record { .. } => {
                Self::new(ErrorKind::Host, error).advise("make that file readable")
            }
            SetupError::Lock(error) => Self::from_start(error.into()),
            SetupError::SessionInUse(_) => Self::new(ErrorKind::InUse, error)
                .advise("remove `?session=` from the URL, or choose another number"),
            SetupError::NotSimulated => {
                Self::new(ErrorKind::InvalidInput, error).advise("unset the variable")
            }
        }
    }

    pub(super) fn from_start(error: StartError) -> Self {
        match error {
            // A command of this process's previous term may still hang.
            StartError::Lock(LockError::Taken { pid, .. }) if pid == Some(std::process::id()) => {
                Self::unavailable(error)
            }
            StartError::Lock(LockError::Taken { .. }) => {
                Self::new(ErrorKind::InUse, error).advise("stop that process first")
            }
            StartError::Lock(LockError::File { .. }) => {
                Self::new(ErrorKind::Host, error).advise("make that directory writable")
            }
            StartError::Watchdog(_) | StartError::Host(_) => Self::unavailable(error),
        }
    }

    pub(super) fn from_stop(why: &Stopped) -> Self {
        let Stopped::Refused(refused) = why else {
            return Self::not_leader(why);
        };
        let (kind, advice) = match refused {
            Refused::Foreign { .. } => (
                ErrorKind::InUse,
                "find their owner with `qctl disk show`; if they are this election's with other \
                 times, run or repeat `qctl log retime`",
            ),
            Refused::OtherProtocol => (ErrorKind::InUse, "find their owner with `qctl disk show`"),
            Refused::NoAptpl => {
                return Self::new(ErrorKind::Unsupported, why.to_string())
                    .advise_each("see `Builder::accept_no_aptpl`", "see --accept-no-aptpl");
            }
            Refused::NoBarrier => {
                return Self::new(ErrorKind::Unsupported, why.to_string()).advise_each(
                    "see `Builder::accept_no_barrier`",
                    "see --accept-no-barrier",
                );
            }
            Refused::Unsupported(_) => (ErrorKind::Unsupported, "run `qctl disk check`"),
            Refused::DuplicateNode { .. } => (
                ErrorKind::InvalidInput,
                "give each node its own number, and run it only once",
            ),
            // Trying again would keep ending the session of a leader with the same initiator name.
            Refused::CannotRegister(_) => (
                ErrorKind::InUse,
                "start this host with the node number that it had before, and give each host its \
                 own initiator name; `qctl disk show` lists the keys",
            ),
            Refused::NoPath(_) => return Self::unavailable(why.to_string()),
        };
        Self::new(kind, why.to_string()).advise(advice)
    }

    pub(super) fn from_log(error: LogError) -> Self {
        match error {
            LogError::Fenced(_) | LogError::Claim(ClaimError::Fenced(_)) => Self::not_leader(error),
            LogError::Storage(_) | LogError::Claim(ClaimError::Io { .. }) => {
                Self::unavailable(error)
            }
            LogError::Open(error) => Self::from_read(error),
            LogError::Claim(ClaimError::Lost { .. }) => Self::new(ErrorKind::BadLog, error).advise(
                "the disk has let two nodes hold it; test it with `qctl disk check --with`",
            ),
            LogError::Claim(_) => Self::new(ErrorKind::BadLog, error).advise(VERIFY),
            LogError::Foreign { .. } => {
                Self::new(ErrorKind::InUse, error).advise("correct the name, or use another disk")
            }
            LogError::OtherTimes => Self::other_times(error.to_string()),
        }
    }

    pub(super) fn other_times(difference: String) -> Self {
        Self::new(ErrorKind::InvalidInput, difference)
            .advise("use the log's times, or stop all nodes and change them with `qctl log retime`")
    }

    pub(super) fn from_read(error: OpenError) -> Self {
        if error.is_inconclusive() {
            return Self::unavailable(error);
        }
        let advice = if matches!(error, OpenError::Inactive(_)) {
            "use the disk that has the election's current log; see `qctl log move --help`"
        } else {
            VERIFY
        };
        Self::new(ErrorKind::BadLog, error).advise(advice)
    }
}

const VERIFY: &str = "run `qctl log verify` on the disk";

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.cause)?;
        self.advice
            .map_or(Ok(()), |it| write!(f, "; {}", it.in_program))
    }
}

/// Includes the whole text, because this is what a `main` that returns the error prints.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {self}", self.kind)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.cause.source()
    }
}
