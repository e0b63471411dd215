//! Requests about the data copies of replicated groups.

use crate::extensible::extensible;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The copies of all replicated groups.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetCopies {}

extensible!(
    /// One node's copy of the data of a group.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[serde(default)]
    #[non_exhaustive]
    pub struct DataCopy {
        /// The group.
        pub group: String,
        /// The node.
        pub node: String,
        /// `current`, `catching-up`, `stale`, or `unknown` before the first start and after a
        /// recovery of the cluster's log. Only a current copy is promoted.
        #[schemars(extend("enum" = ["current", "catching-up", "stale", "unknown"]))]
        pub state: String,
        /// Whether this copy accepts the writes.
        pub primary: bool,
        /// When the copy stopped being current, in UTC; null if it is current or never was.
        pub stale_since: Option<String>,
        /// The time since `stale_since`, in milliseconds.
        pub stale_ms: Option<u64>,
        /// The progress of catching up, in percent.
        pub percent: Option<u8>,
        /// The estimated time until the copy has caught up, in milliseconds.
        pub left_ms: Option<u64>,
        /// What the copy is doing, or why it is not catching up.
        pub why: Option<String>,
        /// Whether the copy is empty or incomplete, and `why` has nothing else to report.
        #[serde(default)]
        pub awaits_data: bool,
        /// How many bytes of the primary's log a connected standby has yet to replay.
        pub lag_bytes: Option<u64>,
        /// The timeline of a PostgreSQL copy.
        pub timeline: Option<u32>,
        /// Whether the copy is asynchronous. An asynchronous copy never becomes current, because
        /// writes never wait for it.
        pub asynchronous: bool,
        /// The copy's faults, which make the cluster unhealthy.
        pub faults: Vec<String>,
        /// What else an operator should know, such as settings that differ between nodes.
        pub warnings: Vec<String>,
    }
);

/// Starts a stopped replicated group from a backup. The operator must already have replaced one
/// copy with the backup. The cluster overwrites all other copies.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RestoreGroup {
    /// The group.
    pub group: String,
    /// The node with the backup.
    pub node: String,
    /// Accepts the loss of data. If false, the request is refused with a description of what the
    /// restore would do.
    #[serde(default)]
    pub yes: bool,
}

impl RestoreGroup {
    /// Creates the request for this group and node.
    #[must_use]
    pub const fn new(group: String, node: String, yes: bool) -> Self {
        Self { group, node, yes }
    }
}

/// Discards a standby's data, and copies the data again from the primary.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RefillCopy {
    /// The group.
    pub group: String,
    /// The node with the standby.
    pub node: String,
    /// Confirms that the standby's data may be discarded. If false, the request is refused with a
    /// description of its effect.
    #[serde(default)]
    pub yes: bool,
}

impl RefillCopy {
    /// Creates the request for this group and node.
    #[must_use]
    pub const fn new(group: String, node: String, yes: bool) -> Self {
        Self { group, node, yes }
    }
}

/// Starts a replicated group from one copy. Other copies with more data wait for a refill.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartGroupFrom {
    /// The group.
    pub group: String,
    /// The node with the copy.
    pub node: String,
    /// Accepts the loss of data. If false, the request is refused with a description of the loss.
    #[serde(default)]
    pub yes: bool,
}
