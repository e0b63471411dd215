//! What drivers need for failing writes, damaged logs and rehearsals. These items may change in any
//! release.

pub use super::manager::restoration::{damage_in, restore};
pub use super::standby::{Doubt, lacks_change_time};

use super::manager::{DiskManager, LogUpdate, Replayed, TermLog};
use crate::Instant;
use crate::database::Database;
use crate::node::Node;
use minicbor::{Decode, Encode};
use qlog::Storage;
use std::time::Duration;

/// A reason to doubt that the next owner can read a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogFault {
    /// The owner has found this damage, and no pass has confirmed a repair yet.
    Damaged(String),
    /// This damage keeps the node from claiming the log.
    Unrecoverable(String),
    /// The owner has not finished reading the log back for a long time.
    Unverified,
}

/// Returns the faults that `node` has found in its logs, each with the WWID if it is one of a set.
#[must_use]
pub fn log_faults(
    manager: &DiskManager,
    node: &Node,
    now: Instant,
) -> Vec<(Option<String>, LogFault)> {
    manager.log_faults(node, now)
}

/// Returns whether `node` has found so many logs empty that no node can become the owner.
#[must_use]
pub fn has_lost_logs(manager: &DiskManager, node: &Node) -> bool {
    manager.has_lost_logs(node)
}

/// Returns when [`verify`] is due, counted from the claim.
pub const fn verification_due<S: Storage>(log: &TermLog<S>) -> Duration {
    log.verification_due()
}

/// Reads back the next piece of `log`, if one is due. `clock` returns the time since the claim. A
/// hosted log is kept short, because each pass crosses the network.
pub fn verify<S: Storage>(
    log: &mut TermLog<S>,
    is_hosted: bool,
    clock: impl Fn() -> Duration,
) -> Vec<LogUpdate> {
    log.verify(is_hosted, clock)
}

/// Returns the database in `log`, or `None` if a record is invalid.
#[must_use]
pub fn replayed_database(log: &Replayed) -> Option<&Database> {
    log.database()
}

/// Returns why `node` cannot write the log, unless a test write has succeeded since. A node that
/// has given way cannot test, and keeps the report while it backs off.
#[must_use]
pub fn write_failure(node: &Node) -> Option<&WriteFailure> {
    node.write_failure()
}

/// A node's failure to write the log on disks that it held.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct WriteFailure {
    /// The short names of the failing disks of a set. Empty for a single quorum disk.
    #[n(0)]
    pub disks: Vec<String>,
    /// The wall-clock time of the first error, in milliseconds.
    #[n(1)]
    pub since_ms: u64,
    /// The first error.
    #[n(2)]
    pub why: String,
    /// What the node does about it.
    #[n(3)]
    pub stage: WriteFailureStage,
}

/// What a node does about its failing writes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum WriteFailureStage {
    /// Writes have failed for less than a lease.
    #[n(0)]
    Retrying,
    /// The node gives way once the groups on the quorum disk have stopped.
    #[n(1)]
    StoppingGroups,
    /// The node has stopped defending the disks.
    #[n(2)]
    GaveWay,
    /// The node keeps the disks, because no other node can contend.
    #[n(3)]
    NoSuccessor,
    /// The node keeps the disks, because every node has recently had its turn.
    #[n(4)]
    BackingOff,
    /// The node keeps the disk, because a group on it is on hold.
    #[n(5)]
    GroupHeld,
    /// The node keeps the disks, because the cluster is below level 4.
    #[n(6)]
    LevelTooLow,
}

impl WriteFailure {
    /// Describes the failure of the node `name` for an operator.
    #[must_use]
    pub fn describe(&self, name: &str) -> String {
        use WriteFailureStage as Stage;
        let disks = match self.disks.as_slice() {
            [] => "disk".to_owned(),
            [only] => format!("disk {only}"),
            all => format!("disks {}", all.join(", ")),
        };
        let action = match self.stage {
            Stage::Retrying => "is retrying",
            Stage::StoppingGroups => "gives way once no group runs on the disk",
            Stage::GaveWay => "has given way",
            Stage::NoSuccessor => "keeps retrying, because no other node can take over",
            Stage::BackingOff => "keeps retrying, because no other node did better",
            Stage::GroupHeld => "cannot give way, because a group on the disk is on hold",
            Stage::LevelTooLow => "cannot give way, because the cluster is below level 4",
        };
        let (verb, note) = if self.stage == Stage::GaveWay {
            (
                "could not",
                " Only an owner can test its writes, so this report outlasts a repair.",
            )
        } else {
            ("cannot", "")
        };
        format!(
            "{name} {verb} write the log on the quorum {disks} ({}) and {action}.{note} Check that \
             the storage is fast enough, is writable and has free space, and the MTU of the path",
            self.why
        )
    }
}
