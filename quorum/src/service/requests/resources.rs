//! Resources: what groups are made of.

use super::Settings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A resource that does not exist yet.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NewResource {
    /// Its name, which is its own in its group.
    pub name: String,
    /// Its type, such as `command`.
    pub kind: String,
    /// Its settings, and the parameters of its type.
    #[serde(default)]
    pub settings: Settings,
}

/// Gives a group one more resource.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddResource {
    /// The group.
    pub group: String,
    /// The name of the new resource.
    pub resource: String,
    /// It alone.
    pub resources: Vec<NewResource>,
}

impl AddResource {
    /// Gives this group this resource.
    #[must_use]
    pub fn new(group: String, resource: NewResource) -> Self {
        Self {
            group,
            resource: resource.name.clone(),
            resources: vec![resource],
        }
    }
}

/// Changes settings of a resource, and parameters of its type.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetResource {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
    /// Those that change.
    #[serde(default)]
    pub settings: Settings,
}

/// Gives a virtual machine another definition without restarting it. Its node applies what libvirt
/// can change while the guest runs, and the rest takes effect at the next boot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RedefineGuest {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
    /// The parameters `definition`, `definition2` and so on, and `memory`.
    #[serde(default)]
    pub settings: Settings,
}

impl RedefineGuest {
    /// Gives this resource of this group these parameters.
    #[must_use]
    pub const fn new(group: String, resource: String, settings: Settings) -> Self {
        Self {
            group,
            resource,
            settings,
        }
    }
}

/// Stops a resource, and takes it away from its group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveResource {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
}

/// Runs a resource when its group runs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartResource {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
}

/// Stops a resource alone, until it is started again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StopResource {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
}

/// Forgets the failures of a resource, and tries it again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClearResource {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
}

/// Lets local files of its program travel with a resource.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FollowFiles {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
    /// Files and folders, by their whole paths.
    #[serde(default)]
    pub paths: Vec<String>,
}

/// Leaves such files where they are.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct UnfollowFiles {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
    /// The same paths as before.
    #[serde(default)]
    pub paths: Vec<String>,
}
