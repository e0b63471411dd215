//! The quorum disk in the hands of a cluster's node: contended for, held, its log claimed and written.
//!
//! ```text
//!   node ── contend, withdraw, park ──► contender: an arbiter for each term ──► held, owner, ended ──► node
//!     └─── claim, append, checkpoint ─► writer: the log on the disk itself ──► opened, durable ──────► node
//! ```
//!
//! The decisions are those of the core's [`custody`](quorum_core::tenancy::custody); these are the threads of one of its slots.
//!
//! Invariants:
//! * nobody waits here for the disk: orders are queued, and what came of them is told;
//! * a log is claimed only under an ownership, and every write of it checks that;
//! * a term that has ended is over for good: the next one opens the disk anew and reads the log anew.

mod contender;
mod rehearsal;
mod writer;

pub use contender::Contender;
pub(in crate::service) use contender::{identify, make, reach};
pub use quorum_core::tenancy::custody::{Brought, Ended};
pub(in crate::service) use rehearsal::rehearse;
pub use writer::{Claim, Writer};

use crate::arbiter::Ownership;
use quorum_core::arbitration::{Event, Mode, NodeNumber, log_name_with_id};
use quorum_core::database::Database;
use quorum_core::ids::{ClusterId, Position};
use quorum_core::times::Times;
use std::path::PathBuf;
use std::time::Duration;

/// Which disk, and for whom.
#[derive(Clone, Debug)]
pub struct Seat {
    /// The disk, the way its users name it.
    pub disk: String,
    /// The bytes of it that the log has; none: all.
    pub log_bytes: Option<std::ops::Range<u64>>,
    /// The cluster's name and id: its keys and its log are named after both.
    pub cluster: (String, ClusterId),
    /// This node.
    pub node: NodeNumber,
    /// The protocol of arbitration.
    pub mode: Mode,
    /// The times in force.
    pub times: Times,
    /// The iSCSI initiator name, where the disk is reached so.
    pub initiator: Option<String>,
    /// The file with CHAP's names and secrets.
    pub chap_file: Option<PathBuf>,
    /// Where the serials of the keys are kept.
    pub state_dir: PathBuf,
    /// Where the locks on the nexuses are.
    pub runtime_dir: PathBuf,
}

impl Seat {
    /// An owner that is not fed within its self-stop age stops defending: a fraction of that.
    #[must_use]
    pub(super) fn feed_every(&self) -> Duration {
        self.times.self_stop / 5
    }

    /// What the cluster's log is called.
    #[must_use]
    pub fn log_name(&self) -> String {
        let (name, id) = &self.cluster;
        log_name_with_id(name, u128::from_be_bytes(id.0))
    }
}

/// What the node hears of its disk.
#[derive(Debug)]
pub enum Told {
    /// The disk refuses everybody else: the log may be claimed.
    Held(Ownership),
    /// Whatever the disk cannot fence may start, as far as the disk is asked.
    Owner,
    /// This node neither has the disk nor contends for it any more.
    Ended(Ended),
    /// It cannot contend, and tries again by itself while it is wanted to.
    CannotContend(String),
    /// The log is this node's: this is everything in it.
    Opened {
        /// What its transactions have made.
        database: Box<Database>,
        /// The log's own number of this claim.
        incarnation: u64,
        /// It has been claimed so often.
        claims: u64,
        /// By which the claim was ordered.
        ticket: u64,
    },
    /// Everything up to this transaction is durable.
    Durable(Position),
    /// The log takes nothing more from this handle.
    LogEnded(String),
    /// The log has no room for this transaction, and takes nothing before it comes again behind a checkpoint.
    LogFull(Position),
    /// A checkpoint up to this position is stored.
    Checkpointed(Position),
    /// More than half of the log is used: a checkpoint is due.
    WantsCheckpoint,
    /// The mark of a hand-over has been sent: the arbiter may park.
    MarkSent,
    /// What the log says while it may be another node's.
    LogSeen(Box<Database>),
    /// For people.
    Event(Event),
}
