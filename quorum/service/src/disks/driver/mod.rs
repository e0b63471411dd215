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
use quorum_net::log_keys::LogKeys;
pub(crate) use rehearsal::measure_disk_times;
use std::sync::Arc;
pub(crate) use writer::Writer;

use quorum_core::arbitration::{Mode, NodeNumber, log_name_with_id};
use quorum_core::ids::ClusterId;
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
    /// The keys for the passwords and files in the log.
    pub keys: Arc<LogKeys>,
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
    pub(crate) fn log_name(&self) -> String {
        let (name, id) = &self.cluster;
        log_name_with_id(name, u128::from_be_bytes(id.0))
    }
}
