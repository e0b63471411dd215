//! Groups: what the cluster keeps running.

use super::{NewResource, Settings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Makes a group, which is to run from then on.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CreateGroup {
    /// Its name.
    pub group: String,
    /// Its settings, such as `prefer`.
    pub settings: Settings,
    /// What it is made of.
    pub resources: Vec<NewResource>,
}

/// Runs a group, and forgets its failures.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartGroup {
    /// The group.
    pub group: String,
}

/// Stops a group until it is started again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StopGroup {
    /// The group.
    pub group: String,
}

/// Stops a group and starts it where it is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RestartGroup {
    /// The group.
    pub group: String,
}

/// Moves a group to another node, once.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MoveGroup {
    /// The group.
    pub group: String,
    /// Where to; the best other node without it.
    #[serde(default)]
    pub to: Option<String>,
}

/// Changes settings of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetGroup {
    /// The group.
    pub group: String,
    /// Those that change.
    #[serde(default)]
    pub settings: Settings,
}

/// Has a group neither checked, restarted nor moved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HoldGroup {
    /// The group.
    pub group: String,
}

/// Has the cluster look after a group again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct UnholdGroup {
    /// The group.
    pub group: String,
}

/// Stops a group, and forgets it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DeleteGroup {
    /// The group.
    pub group: String,
    /// It is refused without this.
    #[serde(default)]
    pub yes: bool,
}

/// Says that a node that does not answer runs no part of a group any more.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseGroup {
    /// The group.
    pub group: String,
    /// The node.
    pub node: String,
    /// Somebody has seen to it. It is refused without this.
    #[serde(default)]
    pub yes: bool,
}
