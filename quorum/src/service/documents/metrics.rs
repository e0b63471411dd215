//! A node's figures for a monitoring system.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node's figures. Spans are in seconds.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Metrics {
    /// The cluster's name.
    pub cluster: String,
    /// This node's name.
    pub node: String,
    /// This node knows an owner of the quorum disk.
    pub quorate: bool,
    /// This node is the owner.
    pub owner: bool,
    /// How many nodes are `online`, `paused`, `offline` or `unknown`.
    pub nodes: BTreeMap<String, u64>,
    /// How many groups are `online`, `failed` and so on.
    pub groups: BTreeMap<String, u64>,
    /// The age of the last proof of ownership, on the owner.
    pub proof_age: Option<f64>,
    /// How long the disk took for the last clean round, on the owner.
    pub disk_round: Option<f64>,
    /// What is left until this node stops what it runs, unless its right to run it is renewed.
    pub headroom: Option<f64>,
    /// The copies of replicated groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<crate::service::requests::DataCopy>,
}
