//! What goes between the custody and the slots of its driver.

use super::super::disks::is_missing_in;
use crate::Instant;
use crate::arbitration::Event;
use crate::database::Database;
use crate::ids::{Epoch, Position};
use crate::node;
use crate::update::{Bytes, Record};
use crate::views::DiskPlace;

/// One disk in a driver's hands. A number is never given twice in the life of a service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Slot(pub u64);

impl Slot {
    /// The disk that the machine's files name. The driver makes this slot when its service starts.
    pub const FIRST: Self = Self(0);
}

/// What a driver does, in this order.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Output {
    /// What the node wants of anything but its disks. Its orders for those pass through as well, and need nothing more.
    Node(node::Output),
    /// Look for this disk, make it this slot if it is there, and report [`News::Found`].
    Find(Slot, DiskPlace),
    /// Make this slot of the disk that the machine's files name.
    AtSeat(Slot),
    /// For the slot's [`Contention`](super::Contention).
    Arbiter(Slot, ArbiterOrder),
    /// Claim the slot's log, if the disk is held.
    Claim(Slot, Box<LogClaim>),
    /// For the slot's [`TermLog`](super::TermLog), behind all that it was given before.
    Log(Slot, LogJob),
    /// Read the slot's log without a claim, and report [`News::Seen`].
    Look(Slot),
    /// The single quorum disk is this one from now on.
    Uses(Slot, DiskPlace),
    /// From now on the service begins at that disk when it starts.
    KeepSeat,
    /// What had changed without the quorum disk is on it now.
    HasReturned,
    /// These are the disks of the set that this machine has found. Its service begins at one of them when it starts.
    Voters(Vec<(Slot, DiskPlace)>),
    /// Remove the note of [`Custody::give_disks_up`](super::Custody::give_disks_up). One that stays ends again after the next start.
    RemoveNote,
    /// For people.
    Report(Report),
}

/// What the custody wants of a disk's reservation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ArbiterOrder {
    /// From the next term on, take nothing without a [permit](Self::Permit).
    AskFirst,
    /// Register, and take nothing before [`Self::Contend`].
    StandInLine,
    /// Contend from now on, again after each term.
    Contend,
    /// Take the disk for which the arbiter is ready.
    Permit,
    /// Contend no more; a holder gives the disk back.
    Withdraw,
    /// The mark of a hand-over has been sent: stop, and stay the holder.
    Park,
    /// Another node has parked the disk: look for its mark.
    LookForMark,
    /// Withdraw for good. The slot ends, with its log.
    Leave,
}

/// A log to claim.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogClaim {
    /// By which all news of this handle is known.
    pub ticket: u64,
    /// The disk's world-wide name, if the cluster may go from it to another single one.
    pub wwid: Option<String>,
    /// What comes along.
    pub brought: Option<Brought>,
    /// The disk is one of a set, so it keeps the highest epoch that was claimed on it.
    pub is_of_a_set: bool,
}

/// What a node brings along to a disk whose log may lack it, since the cluster was elsewhere.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Brought {
    /// Everything up to the last record that counts.
    pub database: Box<Database>,
    /// The log has been this disk's before. Else it gets this only as long as it does not name the disk as the quorum disk.
    pub always: bool,
}

impl Brought {
    /// Does it belong into a log in which that is?
    pub(super) fn is_missing_in(&self, log: &Database) -> bool {
        let is_later = self.database.position() > log.position();
        let returns = self.always && is_later && self.database.includes(log.standing());
        returns || is_missing_in(log, &self.database)
    }
}

/// What is to be done with a log that was claimed.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LogJob {
    /// Append these. A driver may join those that follow each other.
    Append(Vec<Record>),
    /// Store the database in place of the records up to there.
    Checkpoint(Position, Bytes),
    /// Store the database, which stands there, in place of everything, in one atomic step.
    Replace(Position, Bytes),
    /// Note durably that this epoch is claimed.
    ClaimEpoch(Epoch),
    /// Send the mark of a hand-over.
    Park,
    /// The handle takes nothing more.
    Close,
}

/// What a log holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogState {
    /// What its transactions have made.
    pub database: Box<Database>,
    /// The highest epoch that was claimed on this disk of a set.
    pub claimed: Epoch,
}

/// What came of a claim or a job.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum LogNews {
    /// The log is this node's.
    Opened {
        /// Everything in it.
        state: LogState,
        /// How often it has been claimed.
        claims: u64,
        /// The log's own number of this claim, which the driver passes to its arbiter.
        incarnation: u64,
    },
    /// Everything up to this transaction is durable.
    Durable(Position),
    /// It has no room for this transaction, and takes nothing before that comes again behind a checkpoint.
    Full(Position),
    /// A checkpoint up to this position is stored.
    Checkpointed(Position),
    /// More than half of it is used.
    WantsCheckpoint,
    /// The claim of this epoch is durable.
    EpochClaimed(Epoch),
    /// The mark of a hand-over has been sent, whatever came of it.
    MarkSent,
    /// It takes nothing more from this handle, or could not be claimed.
    Ended(String),
    /// The last records of a log that is being opened. They can bring other disks up to date.
    Recent(Vec<Record>),
}

/// What an arbiter knows of the disk that it holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hold {
    /// No earlier holder has sent a clean round after this.
    pub earlier_until: Instant,
    /// The holder before had handed the disk over.
    pub after_mark: bool,
    /// When the last clean round was sent.
    pub proof: Instant,
    /// The disk's world-wide name, if it has one.
    pub wwid: Option<String>,
}

/// Why a term is over.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ended {
    /// The disk has not answered for too long; nobody else is known to have it.
    Silent(String),
    /// Another node has it, or may have it.
    Lost(String),
    /// It was handed over, or given back.
    GivenAway(String),
}

/// What a slot reports.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum News {
    /// The disk was looked for: it is there, or why it is not.
    Found(Result<(), String>),
    /// The disk refuses everybody else.
    Held(Hold),
    /// Every earlier holder has stopped what the disk cannot fence.
    Owner(Hold),
    /// A clean round was sent then.
    Proved(Instant),
    /// The arbiter neither has the disk nor contends for it any more.
    Ended(Ended),
    /// No arbiter could be started.
    CannotContend(String),
    /// Any event of the arbiter.
    Event(Event),
    /// From the handle with this ticket.
    Log(u64, LogNews),
    /// What the log says while it may be another node's; none when it could not be read.
    Seen(Option<LogState>),
}

/// What people should know.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Report {
    /// An event of the arbiter of the single disk, or of the first one of a set.
    Event(Event),
    /// This node holds the quorum disks.
    Holds,
    /// Its term is over.
    TermOver(String),
    /// It cannot contend for the single disk.
    CannotContend(String),
    /// The log of the single disk has ended.
    LogEnded(String),
    /// That log says that the cluster has gone to this disk.
    HasLeftFor(DiskPlace),
    /// This machine does not see the disk to which the cluster has gone.
    NotSeen(DiskPlace, String),
    /// The cluster cannot go to the single disk that is wanted.
    NextFails(String),
    /// What is wrong with this disk of the set, as this machine sees it; none when nothing is any more.
    OfTheSet(DiskPlace, Option<String>),
}
