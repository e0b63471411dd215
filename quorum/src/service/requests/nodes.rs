//! Nodes: the machines of the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// Gives a node another name, or other addresses.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SetNode {
    /// The node.
    pub node: String,
    /// Its new name.
    pub name: Option<String>,
    /// Where the others reach it from now on; empty: where they do now.
    pub addresses: Vec<SocketAddr>,
}

/// Gives a node no groups until it is resumed, and moves those that it has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PauseNode {
    /// The node.
    pub node: String,
    /// The groups that it has stay there.
    #[serde(default)]
    pub keep: bool,
}

/// Gives a node groups again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ResumeNode {
    /// The node.
    pub node: String,
    /// The groups that went away from it come back.
    #[serde(default)]
    pub failback: bool,
}

/// Moves a node's groups away, and lets it leave.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LeaveNode {
    /// The node.
    pub node: String,
}

/// Never hears a node again without a new invitation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct EvictNode {
    /// The node.
    pub node: String,
    /// It is refused without this.
    #[serde(default)]
    pub yes: bool,
}

/// Forgets a node's losses.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClearNode {
    /// The node.
    pub node: String,
}
