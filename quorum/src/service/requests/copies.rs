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
