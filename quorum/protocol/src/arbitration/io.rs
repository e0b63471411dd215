//! The inputs and outputs of an arbitration machine.

use super::{Event, ParkedMark};
use crate::Instant;
use scsi::reservation::{Exchange, Verb};
use std::time::Duration;

/// The zero-based index of one of this node's paths (nexuses) to the disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PathId(pub u16);

/// Identifies a command of this machine. Never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CommandId(pub u64);

/// How the previous owner's in-flight writes were stopped before the new owner read the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum BarrierKind {
    /// PREEMPT AND ABORT of the old holder, where no LUN reset can be sent.
    Abort,
    /// A LUN reset, which persistent reservations survive.
    LunReset,
    /// CLEAR TASK SET.
    ClearTaskSet,
    /// No barrier command could be sent, so only the settle time protects the log. Reported as best
    /// effort.
    SettleOnly,
    /// NVMe's preempt and abort.
    Nvme,
}

/// An input from the driver.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Input {
    /// Starts the machine. `serials` is a block of unused key serials. If it is empty, the machine
    /// requests one ([`Output::NeedSerials`]) after reading the disk's state, so that the driver
    /// can choose serials above the registered ones.
    ///
    /// The driver guarantees that no write from an earlier term or process of this node is
    /// outstanding on any path. The disk refuses only unregistered nexuses, so after registration
    /// such a write could overwrite data that another owner has written since.
    Start {
        /// The block's first serial and length.
        serials: (u32, u32),
    },
    /// A further block of unused serials, after [`Output::NeedSerials`].
    Serials {
        /// The block's first serial and length.
        serials: (u32, u32),
    },
    /// A command completed.
    Answer {
        /// The command's id.
        id: CommandId,
        /// When the driver submitted the command to the path.
        sent_at: Instant,
        /// The command's result.
        exchange: Exchange,
    },
    /// The reply to [`Output::ReadMark`], from the log's superblock.
    Mark {
        /// The query's id.
        id: CommandId,
        /// The mark, if there is one.
        mark: Option<ParkedMark>,
    },
    /// The reply to [`Output::ReadEpoch`], after a power loss.
    Epoch {
        /// The query's id.
        id: CommandId,
        /// Whether the superblock still has this node's epoch. `false` if it could not be read.
        still_ours: bool,
    },
    /// The arbiter's client is alive and wants arbitration to continue.
    Fed,
    /// A deadline derived from the [`super::Config`] has passed. A driver may also send this early.
    Tick,
    /// Stops the state machine. This node remains the holder until a node reads the hand-over
    /// marker. Before sending this input, stop all writers and all work that the disk cannot fence,
    /// and write the mark; the write need not have succeeded. Only an owner
    /// ([`super::Status::Owner`]) parks, because a node that reads the mark does not wait for
    /// earlier owners.
    Park,
    /// Other nodes report that the owner has handed the disk over. A contender then reads the
    /// hand-over marker from the log immediately. The report is only a hint; the marker decides.
    HandedOver,
    /// This host stalled or its clocks were set. An owner proves its ownership again immediately.
    Stalled,
    /// Stops at the operator's request. An owner releases and unregisters without a hand-over
    /// marker, after all writers have been drained. A contender unregisters.
    Release,
    /// A path became usable or unusable.
    PathChanged {
        /// The affected path.
        path: PathId,
        /// Whether the path is now usable.
        usable: bool,
    },
}

/// An instruction to the driver, which must carry out each one before it handles the next.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// Perform the reservation operation on the given path, and return the response.
    Perform {
        /// The id to return with the response.
        id: CommandId,
        /// The path.
        path: PathId,
        /// The verb.
        verb: Verb,
        /// The command's timeout.
        bound: Duration,
    },
    /// Read the hand-over marker from the log's superblock. The read must go to the medium, not to
    /// a cache, and must begin after this output. Only emitted with `Policy::has_log`.
    ReadMark {
        /// The id to return with the reply.
        id: CommandId,
    },
    /// Read the epoch from the log's superblock, under the same rules as `ReadMark`.
    ReadEpoch {
        /// The id to return with the reply.
        id: CommandId,
    },
    /// Supply another block of unused serials.
    NeedSerials,
    /// Ownership is proved until this time, so set the self-stop timer to it. The time is the send
    /// time of the last successful reservation check plus the self-stop age, and never decreases.
    /// This output precedes the corresponding `Held` or `Defended`.
    ProvedUntil(Instant),
    /// An event for operators and programs.
    Event(Event),
}
