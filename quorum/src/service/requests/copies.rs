//! Replicated groups: the copies of their data.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The copies of all replicated groups.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetCopies {}

/// One node's copy of the data of a group.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct DataCopy {
    /// The group.
    pub group: String,
    /// The node.
    pub node: String,
    /// `current`, `catching-up`, `stale`, or `unknown` before the first start and after a recovery
    /// of the cluster's log. Only a current copy is promoted.
    pub state: String,
    /// It takes the writes.
    pub primary: bool,
    /// When it stopped being current, in UTC; none if it is current or has never been.
    pub stale_since: Option<String>,
    /// How long ago that is.
    pub stale_ms: Option<u64>,
    /// How far it has caught up.
    pub percent: Option<u8>,
    /// An estimate of how long that will take.
    pub left_ms: Option<u64>,
    /// What it is doing, or why it does not catch up.
    pub why: Option<String>,
    /// How many bytes of the primary's log a connected standby has yet to replay.
    pub lag_bytes: Option<u64>,
    /// The timeline of a PostgreSQL copy.
    pub timeline: Option<u32>,
    /// Writes never wait for it, so it never becomes current.
    pub asynchronous: bool,
    /// What is wrong with it and makes the cluster unhealthy.
    pub faults: Vec<String>,
    /// What else an operator should know, such as settings that differ between nodes.
    pub warnings: Vec<String>,
}

/// Starts a stopped replicated group from a backup that is in the place of one copy. All other
/// copies are overwritten.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RestoreGroup {
    /// The group.
    pub group: String,
    /// The node with the backup.
    pub node: String,
    /// The loss is accepted. Without this the request is refused, with its plan.
    #[serde(default)]
    pub yes: bool,
}

impl RestoreGroup {
    /// The request for this group and node.
    #[must_use]
    pub const fn new(group: String, node: String, yes: bool) -> Self {
        Self { group, node, yes }
    }
}

/// Discards a standby, and copies it anew from its primary.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RefillCopy {
    /// The group.
    pub group: String,
    /// The node with the standby.
    pub node: String,
    /// Do it. Without this the request is refused, with its plan.
    #[serde(default)]
    pub yes: bool,
}

impl RefillCopy {
    /// The request for this group and node.
    #[must_use]
    pub const fn new(group: String, node: String, yes: bool) -> Self {
        Self { group, node, yes }
    }
}

/// Starts a replicated group from one copy. What only other copies have is lost.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartGroupFrom {
    /// The group.
    pub group: String,
    /// The node with the copy.
    pub node: String,
    /// The loss is accepted. Without this the request is refused, with a description of the loss.
    #[serde(default)]
    pub yes: bool,
}
