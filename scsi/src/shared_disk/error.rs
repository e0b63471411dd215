//! Why an operation on a shared disk is not known to have succeeded.

use crate::disk::OpenError;
use crate::reservation::{Answer, Key, Reservation, Verb};
use std::error::Error;
use std::io;
use std::path::PathBuf;

/// An error of a [`SharedDisk`](super::SharedDisk) or a [`Registrant`](super::Registrant). A change
/// that fails may have taken effect in part, and can be repeated.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiskError {
    /// The disk cannot be opened.
    #[error("{0}; {next}", next = .0.next_step())]
    Open(#[from] OpenError),
    /// The name no longer leads to the disk that was opened.
    #[error("the name now leads to another disk; use a stable name, such as /dev/disk/by-id/…")]
    Replaced,
    /// Another registrant, or `qctl`, holds this lock on the host's iSCSI session.
    #[error(
        "this host's iSCSI session is in use; `fuser -v {0}` shows by whom; another LUN can have \
         its own session, with `?session=N` after its URL"
    )]
    Busy(PathBuf),
    /// The lock on the host's iSCSI session cannot be used.
    #[error("cannot lock {path}: {source}; make its directory writable")]
    #[non_exhaustive]
    Lock {
        /// The lock's file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The disk refused a command, or no path delivered it.
    #[error("{} failed ({answer}); `qctl disk show` shows the state and the paths", .verb.name())]
    #[non_exhaustive]
    Command {
        /// The command.
        verb: Box<Verb>,
        /// The last response to it.
        answer: Answer,
    },
    /// The disk accepted this command, but reading back did not show its effect.
    #[error("{0} had no lasting effect; unless another host undid it, run `qctl disk check`")]
    NoEffect(&'static str),
    /// The disk lacks APTPL, or ignores it.
    #[error(
        "the disk does not keep reservations across a power loss, after which fenced hosts can \
         write; enable APTPL on the target, or call `accept_no_aptpl`"
    )]
    NoAptpl,
    /// The path with this name has another key, which may belong to another program.
    #[error("{0} is registered with another key; use that key, or unregister it first")]
    OtherKey(String),
    /// This host does not have the key.
    #[error("this host is not registered as {0}, and may have been fenced; stop using the disk")]
    NotRegistered(Key),
    /// The key remains on a nexus that this host cannot reach.
    #[error("{0} is still registered on another path or host; `qctl disk show` shows where")]
    StillRegistered(Key),
    /// The disk has a reservation of another type, or one that excludes this host.
    #[error("the disk already has a reservation of type {}; `qctl disk show` names its holder", .0.kind)]
    Reserved(Reservation),
    /// The victim is the caller.
    #[error("a host cannot fence its own key; unregister it instead")]
    OwnKey,
    /// The victim may still write.
    #[error("fencing failed: {0}; try again, or switch the victim off")]
    NotFenced(#[source] Box<dyn Error + Send + Sync>),
}

impl DiskError {
    pub(crate) fn command(verb: Verb, answer: Answer) -> Self {
        let verb = Box::new(verb);
        Self::Command { verb, answer }
    }
}
