//! A node's driver for one quorum disk: contends for it, holds it, and claims and writes its log.
//!
//! ```text
//!   node ── contend, withdraw, park ──► contender: one arbiter per term ──► held, owner, ended
//!     └─── claim, append, checkpoint ─► writer: the log on the disk ──────► opened, durable
//! ```
//!
//! The driver reports its results to the node. The core's [`manager`](quorum_core::disks::manager)
//! makes the decisions. This module runs the threads for one of the manager's disks.
//!
//! Invariants:
//! * callers never wait for the disk: orders are queued, and their results are reported later;
//! * a log is claimed only under an ownership, which every write checks;
//! * a term never resumes: the next one reopens the disk and reads the log again.

mod aptpl_consent;
mod contender;
pub(crate) mod recognition;
mod rehearsal;
pub(crate) mod retirement;
mod writer;

pub(crate) use contender::ChangeTimer;
pub use contender::Contender;
pub(crate) use contender::{check_disk_responds, create_log, open_disk, read_identity};
pub use quorum_core::disks::manager::{Ended, InitialState};
pub(crate) use rehearsal::measure_disk_times;
pub use writer::{Claim, Writer};

use quorum_arbiter::arbiter::Ownership;
use quorum_core::arbitration::{Event, Mode, NodeNumber, log_name_with_id};
use quorum_core::database::Database;
use quorum_core::ids::{ClusterId, Position};
use quorum_core::times::Times;
use std::path::PathBuf;
use std::time::Duration;

/// Identifies a quorum disk, and the cluster and node that use it.
#[derive(Clone, Debug)]
pub struct Seat {
    /// The disk's name, as users write it.
    pub disk: String,
    /// The byte range of the log, or `None` for the whole disk.
    pub log_bytes: Option<std::ops::Range<u64>>,
    /// The cluster's name and id. The reservation keys and the log's name are derived from both.
    pub cluster: (String, ClusterId),
    /// This node.
    pub node: NodeNumber,
    /// The arbitration protocol.
    pub mode: Mode,
    /// The timing parameters in effect.
    pub times: Times,
    /// The initiator name, if the disk is accessed over iSCSI.
    pub initiator: Option<String>,
    /// The file with CHAP's names and secrets.
    pub chap_file: Option<PathBuf>,
    /// The directory that stores the serial numbers of this node's reservation keys.
    pub state_dir: PathBuf,
    /// The directory of the nexus locks.
    pub runtime_dir: PathBuf,
}

impl Seat {
    /// Returns how often the node must feed the arbiter, that is, signal that it is healthy. An
    /// owner stops defending the disk once the last signal reaches the self-stop age. The interval
    /// is therefore a fraction of that age.
    #[must_use]
    pub(crate) fn feed_interval(&self) -> Duration {
        self.times.self_stop / 5
    }

    /// Returns the name of the cluster's log.
    #[must_use]
    pub fn log_name(&self) -> String {
        let (name, id) = &self.cluster;
        log_name_with_id(name, u128::from_be_bytes(id.0))
    }
}

/// An update for the node about its quorum disk.
#[derive(Debug)]
pub enum DiskUpdate {
    /// The disk refuses all other nodes, so the log may be claimed.
    Held(Ownership),
    /// Any previous owner of this disk must have stopped by now. As far as this disk is concerned,
    /// the node may start work that the disk cannot fence.
    Owner,
    /// This node no longer holds the disk or contends for it.
    Ended(Ended),
    /// The node cannot contend for the disk. The contender keeps retrying until the node withdraws.
    CannotContend(String),
    /// This node has claimed and replayed the log.
    Opened {
        /// The database that results from the log's transactions.
        database: Box<Database>,
        /// The incarnation number that the log assigned when this node claimed it.
        incarnation: u64,
        /// How many times the log has been claimed.
        claims: u64,
        /// The ticket of the claim request.
        ticket: u64,
    },
    /// Everything up to this transaction is durable.
    Durable(Position),
    /// The log accepts no more writes from this handle.
    LogEnded(String),
    /// The log has no room for this transaction, and accepts nothing until the transaction is
    /// resubmitted after a checkpoint.
    LogFull(Position),
    /// A checkpoint up to this position is stored.
    Checkpointed(Position),
    /// More than half of the log is used: a checkpoint is due.
    WantsCheckpoint,
    /// The hand-over marker has been sent to the log, so the arbiter may hand the disk over.
    MarkSent,
    /// The contents of the log, read while another node may own it.
    LogSeen(Box<Database>),
    /// An arbitration event, for display to operators.
    Event(Event),
}
