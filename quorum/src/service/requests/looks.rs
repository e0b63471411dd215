//! What is only looked at.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The whole cluster, as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetStatus {}

/// Whether anything has changed, and how the machines are. It is cheap enough to ask for several times a second.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetPulse {}

/// All networks, and how each node stands there.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetNetworks {}

/// What needs attention before a node fails. Every node looks at itself for it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GetCheck {
    /// `members`: only those that take part at the moment are asked.
    pub of: Option<String>,
}

/// This node's figures, for monitoring.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetMetrics {}

/// What a change waits for that is under way.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GetWaiting {
    /// The name that its sender has given itself.
    pub by: String,
}

/// What a change waits for.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Waits {
    /// In words; none when it waits for nothing, or has its answer.
    pub waits_for: Option<String>,
}

/// Why members do not see a disk, by their names. Those that see it are left out.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SeeDisk {
    /// Its world-wide name.
    pub wwid: String,
    /// How the node that is asked names it.
    pub name: String,
    /// Where the bytes of the disk begin that the log has, if it has a part only…
    #[serde(default)]
    pub from: Option<u64>,
    /// …and where they end.
    #[serde(default)]
    pub end: Option<u64>,
}

/// What would happen if a node failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PlanNodeFails {
    /// The node.
    pub node: String,
}

/// What would happen if a network failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PlanNetworkFails {
    /// The network.
    pub network: String,
    /// Only for this node.
    #[serde(default)]
    pub on: Option<String>,
}

/// What would happen if the quorum disk did not answer any more.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PlanDiskFails {}

/// What has happened, as this node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GetEvents {
    /// Only what comes behind the event with this number.
    pub after: u64,
    /// Go on as things happen.
    pub follow: bool,
}
