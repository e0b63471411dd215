//! Networks: where nodes hear each other, and where clients find groups.

use super::Settings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Names one more network.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AddNetwork {
    /// Its name.
    pub network: String,
    /// Its addresses, such as `10.0.0.0/24`.
    pub prefix: String,
}

/// Changes settings of a network.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetNetwork {
    /// The network.
    pub network: String,
    /// Those that change: `for` is `clients`, `cluster`, `both` or `nothing`.
    #[serde(default)]
    pub settings: Settings,
}

/// Forgets a network that nobody needs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveNetwork {
    /// The network.
    pub network: String,
}
