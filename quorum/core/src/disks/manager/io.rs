//! Messages between the quorum disk manager and the code that performs I/O on each disk.

use super::super::selection::is_missing_in;
use crate::Instant;
use crate::arbitration::Event;
use crate::database::Database;
use crate::ids::{Epoch, Position};
use crate::node;
use crate::update::{Bytes, Record};
use crate::views::DiskPlace;

/// Identifies one disk that a driver handles. Numbers are never reused while a service runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Slot(pub u64);

impl Slot {
    /// The disk named in the machine's local files. The driver creates this slot when the service
    /// starts.
    pub const FIRST: Self = Self(0);
}

/// An action for the driver. Outputs are carried out in sequence.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// An output of the node's state machine. Disk commands appear here too, but have already been
    /// handled.
    Node(node::Output),
    /// Search for the disk, attach it to this slot if it exists, and report [`SlotEvent::Found`].
    Find(Slot, DiskPlace),
    /// Attach the disk named in the machine's local files to this slot.
    AtSeat(Slot),
    /// A command for the slot's [`Contention`](super::Contention).
    Arbiter(Slot, ArbiterOrder),
    /// Claim the slot's log, if the disk is held.
    Claim(Slot, Box<LogClaim>),
    /// A job for the slot's [`TermLog`](super::TermLog), queued after all earlier jobs.
    Log(Slot, LogJob),
    /// Read the disk's log without claiming it, and report [`SlotEvent::Seen`].
    Look(Slot),
    /// Use this disk as the single quorum disk from now on.
    Uses(Slot, DiskPlace),
    /// Persist the current disk as the one that the service opens at startup.
    KeepSeat,
    /// The changes that were made without the quorum disk have now been written to it.
    HasReturned,
    /// The voting disks that this machine has found. At startup, the service opens one of these
    /// disks first.
    Voters(Vec<(Slot, DiskPlace)>),
    /// Remove the persisted agreement to a recovery (see
    /// [`DiskManager::give_up_disks`](super::DiskManager::give_up_disks)). If the agreement
    /// survives, it is cancelled again after the next start.
    RemoveNote,
    /// A report for the operator.
    Report(Report),
}

/// A reservation command from the quorum disk manager.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ArbiterOrder {
    /// Starting with the next arbiter, do not take the disk without a [permit](Self::Permit).
    AskFirst,
    /// Register, but do not take the disk until [`Self::Contend`] arrives.
    StandInLine,
    /// Contend now, and again after each term.
    Contend,
    /// Take the disk, now that the arbiter is ready.
    Permit,
    /// Stop contending, and release the disk if it is held.
    Withdraw,
    /// Stop the arbiter but keep the reservation, because the write of the hand-over marker has
    /// been sent or the node gives way.
    Park,
    /// Check for the hand-over marker, because another node is handing over the disk.
    LookForMark,
    /// Withdraw permanently, and close the slot and its log.
    Leave,
    /// Like [`Self::Withdraw`], but a disk that was found reserved stays reserved. The node that
    /// lost it may still have queued writes.
    StandDown,
}

/// A request to claim a log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogClaim {
    /// The identifier that tags all events from this log handle.
    pub ticket: u64,
    /// The disk's world-wide name, if the cluster may move from it to another single disk.
    pub wwid: Option<String>,
    /// The state to carry over to this log. In a set, it only replaces a damaged log.
    pub brought: Option<InitialState>,
    /// Whether the disk belongs to a set, and therefore stores the highest epoch claimed on it.
    pub is_of_a_set: bool,
}

/// State that a node carries over to a disk. The disk's log may lack this state, because the
/// cluster was not using that disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InitialState {
    /// The database up to the last committed record.
    pub database: Box<Database>,
    /// Whether the cluster is returning to this disk. If not, the state is written only if the
    /// disk's log does not yet list this disk as the quorum disk.
    pub always: bool,
}

impl InitialState {
    /// Returns whether this state must be written to a log that contains `log`.
    pub(super) fn is_missing_in(&self, log: &Database) -> bool {
        let is_later = self.database.position() > log.position();
        let returns = self.always && is_later && self.database.includes(log.standing());
        returns || is_missing_in(log, &self.database)
    }
}

/// An operation on a claimed log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogJob {
    /// Append these records.
    Append(Vec<Record>),
    /// Store the database in place of the records up to this position.
    Checkpoint(Position, Bytes),
    /// Verify and encode this replica, and store it like [`Self::Checkpoint`]. Both steps read the
    /// whole database, which would delay the node's thread.
    CheckpointReplica(Box<Database>),
    /// Atomically replace the whole log with the database at this position.
    Replace(Position, Bytes),
    /// Durably record that this epoch is claimed.
    ClaimEpoch(Epoch),
    /// Send the hand-over marker.
    Park,
    /// Close the handle, so that it accepts no more jobs.
    Close,
    /// Make a large write that leaves the log unchanged.
    TestWrite,
    /// Repair the reported damage from this replica. The driver first confirms that the disk is
    /// still the one that it opened.
    Repair(Box<Database>),
}

impl LogJob {
    /// Moves the records of the `next` job into this one, if they can share one write. Returns
    /// whether it has.
    pub fn absorb(&mut self, next: &mut Self) -> bool {
        /// The number of transactions from which a write takes no more.
        const BATCH_MAX: usize = 4096;
        match (self, next) {
            (Self::Append(records), Self::Append(more)) if records.len() < BATCH_MAX => {
                records.append(more);
                true
            }
            _ => false,
        }
    }
}

/// The contents of a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogState {
    /// The database that results from the log's transactions.
    pub database: Box<Database>,
    /// For a disk in a set, the highest epoch claimed on that disk.
    pub claimed: Epoch,
}

/// The result of a claim or a job.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogUpdate {
    /// This node has claimed the log.
    Opened {
        /// The log's contents.
        state: LogState,
        /// The number of times that the log has been claimed.
        claims: u64,
        /// The number that the log assigned to this claim. The driver passes it to its arbiter.
        incarnation: u64,
    },
    /// Everything up to this transaction is durable.
    Durable(Position),
    /// The log has no room for this transaction, and accepts no records until the transaction is
    /// resubmitted after a checkpoint.
    Full(Position),
    /// A checkpoint up to this position is stored.
    Checkpointed(Position),
    /// No checkpoint was stored, because the replica does not match its digest.
    CorruptReplica,
    /// The log is more than half full.
    WantsCheckpoint,
    /// Plain copies can be erased only once any further record has begun a new segment.
    WantsRecord,
    /// The claim of this epoch is durable.
    EpochClaimed(Epoch),
    /// The write of the hand-over marker has been sent. It may have failed.
    MarkSent,
    /// The log accepts nothing more from this handle, or could not be claimed.
    Ended(String),
    /// The last records of a log that is being opened. They can bring other disks up to date.
    Recent(Vec<Record>),
    /// The test write is durable.
    TestPassed,
    /// An attempt to claim the log has failed. [`Self::Opened`] or [`Self::Ended`] still follows.
    ClaimFailed {
        /// The reason.
        why: String,
        /// The log's contents, if they could be read.
        read: Option<Box<Database>>,
    },
    /// Everything that a takeover needs has been read back, and is intact.
    Verified,
    /// Reading the log back has found this damage. The handle still accepts jobs.
    Damaged(String),
    /// A repair or a claim has replaced this damage.
    Repaired(String),
    /// The log cannot be claimed, because this damage may hide records that the node lacks.
    /// [`Self::Ended`] follows.
    Unrecoverable(String),
    /// The log cannot be claimed, because the node lacks its key. [`Self::Ended`] follows.
    LacksKey,
}

/// An arbiter's information about the disk that it holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hold {
    /// The latest time at which a previous holder could have sent a successful reservation check.
    pub earlier_until: Instant,
    /// Whether the previous holder handed the disk over.
    pub after_mark: bool,
    /// When the last successful reservation check was sent.
    pub proof: Instant,
    /// The disk's world-wide name, if it has one.
    pub wwid: Option<String>,
}

/// Why a term is over.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ended {
    /// The disk has not responded for too long. No other node is known to hold it.
    Silent(String),
    /// Another node holds the disk, or may hold it.
    Lost(String),
    /// The disk was handed over or released.
    GivenAway(String),
}

/// An event from a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SlotEvent {
    /// The result of searching for the disk.
    Found(Result<(), String>),
    /// This node holds the disk, which refuses all other nodes.
    Held(Hold),
    /// Every earlier holder has stopped all work that the disk cannot fence.
    Owner(Hold),
    /// A successful reservation check was sent at this time.
    Proved(Instant),
    /// The arbiter no longer holds the disk or competes for it.
    Ended(Ended),
    /// No arbiter could be started.
    CannotContend(String),
    /// Any event of the arbiter.
    Event(Event),
    /// An event from the log handle with this ticket.
    Log(u64, LogUpdate),
    /// The contents of a log that another node may own, or `None` if it could not be read.
    Seen(Option<LogState>),
    /// Like [`Self::Seen`], for a log that belongs to this cluster but appears damaged.
    SeenDamaged,
}

/// An event to report to the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Report {
    /// An arbiter event from the single disk, or from the first disk of a set.
    Event(Event),
    /// This node holds the quorum disks.
    Holds,
    /// This node's term has ended.
    TermOver(String),
    /// This node cannot contend for the single disk.
    CannotContend(String),
    /// The single disk's log accepts no more writes.
    LogEnded(String),
    /// The single disk's log records that the cluster has moved to this disk.
    HasLeftFor(DiskPlace),
    /// This machine cannot find the disk to which the cluster has moved.
    NotSeen(DiskPlace, String),
    /// The cluster cannot move to the requested single disk.
    NextFails(String),
    /// A problem that this machine sees with a disk of the set, or `None` once it is resolved.
    OfTheSet(DiskPlace, Option<String>),
}
