//! Damaged logs and failing writes, as a node reports them.

use minicbor::{Decode, Encode};

/// A reason to doubt that the next owner can read a log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogFault {
    /// The owner has found this damage, and no pass has confirmed a repair yet.
    Damaged(String),
    /// This damage keeps the node from claiming the log.
    Unrecoverable(String),
    /// The node cannot claim the log, because it lacks the key for its encrypted values.
    LacksKey,
    /// The owner has not finished reading the log back for a long time.
    Unverified,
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
