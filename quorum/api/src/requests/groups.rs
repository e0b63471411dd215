//! Groups: what the cluster keeps running.

use super::{NewResource, Settings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Creates a group and starts it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CreateGroup {
    /// The group's name.
    pub group: String,
    /// The group's settings, such as `prefer`.
    pub settings: Settings,
    /// The group's resources.
    pub resources: Vec<NewResource>,
}

/// Starts a group, and clears its failures.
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

/// Restarts a group on its current node.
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
    /// The target node. By default, the best other node is chosen.
    #[serde(default)]
    pub to: Option<String>,
}

/// Changes settings of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetGroup {
    /// The group.
    pub group: String,
    /// The settings to change.
    #[serde(default)]
    pub settings: Settings,
}

/// Renames a stopped group, and updates the groups and tokens that refer to it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RenameGroup {
    /// The current name.
    pub group: String,
    /// The new name.
    pub name: String,
}

impl RenameGroup {
    /// Creates the request to rename `group` to `name`.
    #[must_use]
    pub const fn new(group: String, name: String) -> Self {
        Self { group, name }
    }
}

/// Takes over a guest that was started or migrated by hand, on the node where it runs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct AdoptGuest {
    /// The group.
    pub group: String,
    /// Accept images that differ from those in the stored definition.
    #[serde(default)]
    pub yes: bool,
}

impl AdoptGuest {
    /// Creates the request to adopt the guest of `group`.
    #[must_use]
    pub const fn new(group: String, yes: bool) -> Self {
        Self { group, yes }
    }
}

/// Suspends checks, restarts and moves of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HoldGroup {
    /// The group.
    pub group: String,
}

/// Ends the hold on a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct UnholdGroup {
    /// The group.
    pub group: String,
}

/// Stops and deletes a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DeleteGroup {
    /// The group.
    pub group: String,
    /// Confirms the deletion. If false, the request is refused.
    #[serde(default)]
    pub yes: bool,
}

/// Declares that an unreachable node no longer runs any part of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseGroup {
    /// The group.
    pub group: String,
    /// The node.
    pub node: String,
    /// Confirms that the operator has checked that the node runs no part of the group. If false,
    /// the request is refused.
    #[serde(default)]
    pub yes: bool,
}

/// Stops a group after all groups that need it, directly or not.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct StopWithDependents {
    /// The group.
    pub group: String,
}

impl StopWithDependents {
    /// Creates the request.
    #[must_use]
    pub const fn new(group: String) -> Self {
        Self { group }
    }
}

/// Moves a group, and displaces groups with a lower priority if the target lacks room.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct MoveDisplacing {
    /// The group.
    pub group: String,
    /// The target node. By default, the best other node is chosen.
    #[serde(default)]
    pub to: Option<String>,
}

impl MoveDisplacing {
    /// Creates the request.
    #[must_use]
    pub const fn new(group: String, to: Option<String>) -> Self {
        Self { group, to }
    }
}

/// Lets a group start without a data disk that is gone for good.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ForgetDisk {
    /// The group.
    pub group: String,
    /// The disk's world-wide name.
    pub wwid: String,
    /// Confirms the loss of any data that only this disk has. If false, the request is refused.
    #[serde(default)]
    pub yes: bool,
}

impl ForgetDisk {
    /// Creates the request.
    #[must_use]
    pub const fn new(group: String, wwid: String, yes: bool) -> Self {
        Self { group, wwid, yes }
    }
}
