//! The cluster as a whole, and this machine's part in it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Stops all groups, which are wanted still.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StopCluster {}

/// Runs again what was wanted when the cluster was stopped.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StartCluster {}

/// Has no group checked, restarted or moved for some time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HoldCluster {
    /// How long from now on.
    pub for_ms: u64,
}

/// Looks after the groups again.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct UnholdCluster {}

/// Goes to another quorum disk, which has an empty log already.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WantDisk {
    /// The disk.
    pub disk: NewDisk,
}

/// Wants these quorum disks. Each new one has an empty log already. The answer comes when the wish is in the log; `disks` of the
/// status shows how far it is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WantDisks {
    /// One, three or five.
    pub disks: Vec<NewDisk>,
    /// Those that stand by.
    #[serde(default)]
    pub spares: Vec<NewDisk>,
    /// The single quorum disk; without meaning once the cluster has a set.
    pub present: NewDisk,
}

/// Asks every node whether the quorum disks may be given up for a recovery on this one.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GiveUpDisks {
    /// The nodes that are off, by a person's word. Every other one has to answer.
    #[serde(default)]
    pub without: Vec<String>,
    /// Each node notes that it takes none of the disks any more. Else nothing is changed.
    #[serde(default)]
    pub binds: bool,
    /// They all have, and this node's service ends. Its answer may not come.
    #[serde(default)]
    pub ends: bool,
}

/// Every node that is on agrees.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GivenUp {
    /// How far the copy of the database is on each of them.
    pub copies: std::collections::BTreeMap<String, String>,
}

/// A quorum disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NewDisk {
    /// Its world-wide name.
    pub wwid: String,
    /// How the node that is asked names it.
    pub name: String,
    /// The bytes of the disk that the log has; none: all.
    #[serde(default)]
    pub log_bytes: Option<(u64, u64)>,
}

/// Lets one more machine join.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Invite {
    /// How long the invitation is good for.
    pub for_ms: u64,
    /// The node whose place the new one takes.
    #[serde(default)]
    pub replaces: Option<String>,
}

/// What a new machine has to show.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Invitation {
    /// A secret.
    pub token: String,
}

/// Has this machine forget its cluster, which it must have left. Its service ends.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ForgetCluster {}

/// The cluster that was forgotten.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Forgotten {
    /// Its name.
    pub cluster: String,
}

/// Has this machine take part again. Its service begins a new life, if it had left.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReturnToCluster {
    /// It need not wait for a network: every other machine is off.
    pub alone: bool,
    /// What the quorum disk has counts, and this machine's own changes are set aside.
    pub from_disk: bool,
}

/// What this machine was before.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Returned {
    /// It had left.
    pub had_left: bool,
}

/// Runs the services on this machine without the quorum disk, which does not answer, until it does.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GoAlone {
    /// Every other machine is off. It is refused without this.
    pub yes: bool,
}

/// What came of that.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WentAlone {
    /// It was not so before.
    pub changed: bool,
}
