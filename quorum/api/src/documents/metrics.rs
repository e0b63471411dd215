//! A node's metrics for a monitoring system.

use crate::extensible::extensible;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

extensible!(
    /// A node's metrics. Durations are in seconds.
    #[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Metrics {
        /// The cluster's name.
        pub cluster: String,
        /// This node's name.
        pub node: String,
        /// Whether this node knows an owner of the quorum disk.
        pub quorate: bool,
        /// Whether this node is the owner.
        pub owner: bool,
        /// How many nodes are `online`, `paused`, `offline` or `unknown`.
        pub nodes: BTreeMap<String, u64>,
        /// How many groups are `online`, `failed` and so on.
        pub groups: BTreeMap<String, u64>,
        /// Time since this node last confirmed that it owns the disk. Only the owner reports it.
        pub proof_age: Option<f64>,
        /// How long the last successful reservation check took on the disk. Only the quorum disk's
        /// owner reports it.
        pub disk_round: Option<f64>,
        /// The time left until this node stops its groups, unless its lease is renewed.
        pub headroom: Option<f64>,
        /// The copies of replicated groups.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub copies: Vec<crate::requests::DataCopy>,
        /// The cluster's health.
        #[serde(default)]
        pub state: Option<super::HealthState>,
        /// The figures of each node.
        #[serde(default)]
        pub by_node: Vec<NodeMetrics>,
        /// The figures of each group.
        #[serde(default)]
        pub by_group: Vec<GroupMetrics>,
        /// The figures of each quorum disk.
        #[serde(default)]
        pub by_disk: Vec<DiskMetrics>,
        /// How many more quorum disks may fail.
        #[serde(default)]
        pub disks_may_fail: u64,
        /// When this node's HTTPS certificate expires, in seconds since 1970.
        #[serde(default)]
        pub certificate_expiry: Option<u64>,
        /// How many conditions of each kind keep the cluster from being healthy.
        #[serde(default)]
        pub conditions: BTreeMap<String, u64>,
    }
);

extensible!(
    /// The metrics of one node.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct NodeMetrics {
        /// The node's name.
        pub name: String,
        /// The state, as in the status.
        pub state: String,
        /// The number of groups assigned to the node.
        pub groups: u64,
    }
);

extensible!(
    /// The metrics of one group.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct GroupMetrics {
        /// The group's name.
        pub name: String,
        /// The state, as in the status.
        pub state: String,
        /// The node that the group is assigned to.
        pub node: Option<String>,
        /// Whether the group should run.
        pub wanted: bool,
        /// Whether the group should run, but is not online or has lost all its services.
        pub down: bool,
        /// Whether the group is on hold.
        pub held: bool,
        /// Whether another node could take the group over.
        pub can_fail_over: bool,
        /// The number of resources that have failed or could not be stopped.
        pub failed_resources: u64,
    }
);

extensible!(
    /// The metrics of one quorum disk.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct DiskMetrics {
        /// The quorum disk's name.
        pub name: String,
        /// The state, as in the status.
        pub state: String,
        /// The disk's world-wide name.
        pub wwid: String,
        /// Whether the disk has a vote.
        pub voting: bool,
    }
);
