//! What a [`Control`](super::Control) receives, and what it asks its driver to do.

use super::super::{CommandId, Event, Input, KeyMarks, NodeNumber, PathId};
use crate::Instant;
use crate::arbitration::PathReport;
use scsi::reservation::{Exchange, Verb};
use std::time::Duration;

/// Something that the driver has learnt from one of its threads or from its client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// The command of an [`Order::Send`] has returned, however late.
    Returned {
        /// The command's path.
        path: PathId,
        /// The time just before the command went to the device.
        sent_at: Instant,
        /// When it returned.
        at: Instant,
        /// The result.
        exchange: Exchange,
    },
    /// The [`Input::Mark`] or [`Input::Epoch`] that answers an [`Order::ReadLog`].
    LogReply(Input),
    /// The first serial and the length of the block that answers an [`Order::NeedSerials`].
    Serials((u32, u32)),
    /// The block layer has learnt something about a path.
    Path(PathId, PathReport),
    /// The disk has a new path, which gets the next free id.
    PathAdded,
    /// The driver has looked at its clocks.
    ClocksChecked {
        /// When it looked.
        at: Instant,
        /// Whether it found that the host has stalled, or that a clock was set.
        has_stalled: bool,
    },
    /// The watchdog could not be armed.
    WatchdogNotArmed,
    /// The client asks for something.
    Request(Request),
}

/// A request from the arbiter's client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// The client was healthy at this time.
    Fed(Instant),
    /// See [`Input::Release`].
    Release {
        /// The path of a lost write that is not known to be fenced or drained.
        unresolved_write: Option<PathId>,
    },
    /// Lets a later release open the disk, even if the arbiter is set up to keep it closed.
    AllowOpening,
    /// Lets a later release leave a [`StopMark`](super::super::StopMark), because the client has
    /// stopped everything that it did as the owner.
    AllowMark,
    /// Names the node for which a later release or hand-over keeps the disk for a short time.
    NameSuccessor(NodeNumber),
    /// See [`Input::Park`].
    Park,
    /// See [`Input::HandedOver`].
    HandedOver,
    /// Stops an owner that outlasts pauses, and leaves the disk as it is.
    EndTerm,
    /// The kernel has seen a reset of the disk.
    DiskWasReset,
    /// Lets a node that stands in line take the disk.
    AllowContending,
    /// Permits one take.
    Permit,
    /// Sets whether future keys say that this node has a network.
    SetReachable(bool),
    /// Sets the flags of future keys.
    SetMarks(KeyMarks),
    /// Makes an owner that rehearses changes time one soon.
    TimeChange,
}

/// One call of the machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// An ordinary input.
    Input(Input),
    /// A report of the block layer.
    Path(PathId, PathReport),
    /// A new path.
    AddPath,
    /// See [`Request::EndTerm`].
    EndTerm,
    /// See [`Request::DiskWasReset`].
    DiskWasReset,
    /// See [`Request::AllowContending`].
    AllowContending,
    /// See [`Request::Permit`].
    Permit,
}

/// A question about the quorum log, which must be answered from the medium.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogQuery {
    /// Whether the disk is parked.
    Mark(CommandId),
    /// A periodic look for the mark, which will probably find none.
    Poll(CommandId),
    /// Whether the log still has this node's epoch.
    Epoch(CommandId),
}

impl LogQuery {
    /// Returns the safe reply for a log that cannot be read.
    #[must_use]
    pub const fn unanswered(self) -> Input {
        match self {
            Self::Mark(id) | Self::Poll(id) => Input::Mark { id, mark: None },
            Self::Epoch(id) => Input::Epoch {
                id,
                still_ours: false,
            },
        }
    }
}

/// An instruction to the driver, which carries it out before it asks for the next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Order {
    /// Store the machine's [lineage](super::super::Arbitration::lineage), if it has changed.
    StoreLineage,
    /// Let the log write on these paths. `None` means that the disk is not held.
    SetWritablePaths(Option<Vec<PathId>>),
    /// Send one command, and report with [`Message::Returned`]. The path has no other in flight.
    Send {
        /// The path.
        path: PathId,
        /// The command.
        verb: Verb,
        /// The time limit that the device should enforce.
        timeout: Duration,
    },
    /// Read the log.
    ReadLog(LogQuery),
    /// Supply a block of unused serials.
    NeedSerials,
    /// The machine has proved its ownership until this time. The self-stop timer and the watchdog
    /// follow it, if the term has accepted the proof.
    Proved {
        /// When the proof expires.
        until: Instant,
        /// Whether a term that has already begun has accepted it.
        extends_term: bool,
    },
    /// Arm the watchdog, if there is one, within this time.
    ArmWatchdog(Duration),
    /// Disarm the watchdog.
    DisarmWatchdog,
    /// Report an event of the machine.
    Report(Event),
    /// Report that a command has not returned in time.
    ReportHung {
        /// The command's path.
        path: PathId,
        /// The command's name.
        verb: &'static str,
    },
    /// Report that such a command has returned.
    ReportBack {
        /// The command's path.
        path: PathId,
        /// How long after its timeout it returned.
        late_by: Duration,
    },
    /// Report a response that took longer than the times allow.
    ReportSlow {
        /// The command's path.
        path: PathId,
        /// The response time.
        took: Duration,
        /// The round trip plus this host's allowed lateness.
        allowed: Duration,
    },
}
