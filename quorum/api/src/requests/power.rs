//! Power fencing: the devices that switch nodes off, and the requests to use them.

use crate::extensible::extensible;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A device that switches a node's power, such as a management controller or a switched outlet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PowerDevice {
    /// The fence agent, such as `fence_redfish`.
    pub agent: String,
    /// The agent's parameters. The value `secret:NAME` stands for that secret.
    #[serde(default)]
    pub parameters: BTreeMap<String, String>,
}

impl PowerDevice {
    /// Creates a device.
    pub fn new(agent: impl Into<String>, parameters: BTreeMap<String, String>) -> Self {
        Self {
            agent: agent.into(),
            parameters,
        }
    }
}

/// Lists the power devices of all nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct GetPower {}

extensible!(
    /// How a node can be switched off.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct NodePower {
        /// The node.
        pub node: String,
        /// The methods in the order in which they are tried, each with all the devices it needs.
        pub methods: Vec<Vec<PowerDevice>>,
        /// Whether the node is left off after it has been fenced.
        pub stays_off: bool,
        /// Whether a fencing request is open, so that the node gets no lease.
        pub request_open: bool,
        /// Whether the node was confirmed to be off, and has not been admitted again.
        pub confirmed_off: bool,
        /// The problems that `status` reports about fencing this node.
        pub problems: Vec<String>,
        /// For each method, `untested`, `passed` or `failed`. A distrusted one counts as failed.
        #[serde(default)]
        pub tests: Vec<String>,
    }
);

/// Checks a method of switching a node off, and appends it to the node's methods.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct AddPower {
    /// The node.
    pub node: String,
    /// The devices that must all be switched off, such as one for each power supply.
    pub devices: Vec<PowerDevice>,
    /// Whether to leave the node off after fencing it. If absent, the setting is kept.
    #[serde(default)]
    pub stays_off: Option<bool>,
    /// Whether to rely on the node's methods without a test. If one switches another machine, or
    /// reports a suspended one as off, two nodes can write to a group's data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust: bool,
}

impl AddPower {
    /// Creates the request.
    pub fn new(node: impl Into<String>, devices: Vec<PowerDevice>) -> Self {
        Self {
            node: node.into(),
            devices,
            stays_off: None,
            trust: false,
        }
    }
}

/// Removes methods of switching a node off.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RemovePower {
    /// The node.
    pub node: String,
    /// The method's number, counted from 1. If absent, all methods are removed.
    #[serde(default)]
    pub method: Option<u32>,
}

impl RemovePower {
    /// Creates the request.
    pub fn new(node: impl Into<String>, method: Option<u32>) -> Self {
        Self {
            node: node.into(),
            method,
        }
    }
}

/// `off` switches the node off. `test` does so with one method, and only to a node without groups.
/// `confirm` switches nothing, and records that the caller knows the node to be off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
#[expect(
    missing_docs,
    reason = "comments would turn the schema's plain enum into a union"
)]
pub enum FenceMode {
    Off,
    Test,
    Confirm,
}

/// Fences a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FenceNode {
    /// The node.
    pub node: String,
    /// What to do.
    pub mode: FenceMode,
    /// The number of the method to test. The default is the first failed one, or else the first.
    #[serde(default)]
    pub method: Option<u32>,
    /// Confirms the request. If false, the request is refused.
    #[serde(default)]
    pub yes: bool,
}

impl FenceNode {
    /// Creates a request that is not yet confirmed.
    pub fn new(node: impl Into<String>, mode: FenceMode) -> Self {
        Self {
            node: node.into(),
            mode,
            method: None,
            yes: false,
        }
    }
}
