//! Read-only requests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The whole cluster, as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetStatus {}

/// Returns a change indicator and the state of each machine. It is cheap enough to poll several
/// times a second.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetPulse {}

/// Returns all networks, with each node's state on them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetNetworks {}

/// Runs a self-check on every node, and returns the problems that should be fixed ahead of any node
/// failure.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GetCheck {
    /// If set to `members`, checks only the cluster's current members.
    pub of: Option<String>,
}

/// Returns this node's metrics.
///
/// With `Accept: text/plain; version=0.0.4`, the response is in Prometheus' text format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetMetrics {}

/// Returns what a pending change is waiting for.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GetWaiting {
    /// The `waiter` name that was sent with the change.
    pub by: String,
}

/// What a change waits for.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Waits {
    /// What the change is waiting for; null if it is not waiting or the service has already
    /// responded to it.
    pub waits_for: Option<String>,
}

/// For each member that cannot see a disk, returns the reason, keyed by node name. Other members
/// are omitted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SeeDisk {
    /// The disk's world-wide name.
    pub wwid: String,
    /// The disk's name on the node that receives the request.
    pub name: String,
    /// The start of the log's byte range, if the log uses only part of the disk.
    #[serde(default)]
    pub from: Option<u64>,
    /// The end of the log's byte range.
    #[serde(default)]
    pub end: Option<u64>,
}

/// What would happen if a node failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PlanNodeFails {
    /// The node, or a label such as `rack:r1` for all its nodes.
    pub node: String,
}

/// What would happen if a network failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PlanNetworkFails {
    /// The network.
    pub network: String,
    /// Limits the failure to this node.
    #[serde(default)]
    pub on: Option<String>,
}

/// What would happen if the quorum disk stopped responding.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PlanDiskFails {}

/// Streams the events in this node's journal.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GetEvents {
    /// Returns only the events after this event number.
    pub after: u64,
    /// Keeps the stream open for new events.
    pub follow: bool,
}
