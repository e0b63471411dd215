//! The cluster's database, key by key.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The values at a key and below it, by their keys.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GetConfig {
    /// The key; all of the database, if it is empty.
    pub below: String,
}

/// What stands at a key and below it, and then each change.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct WatchConfig {
    /// The key; all of the database, if it is empty.
    pub below: String,
    /// Only what comes behind this position.
    pub after: Option<String>,
}

/// Sets keys, all of them or none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SetConfig {
    /// Keys with their new values.
    pub entries: BTreeMap<String, String>,
}

/// Deletes a key; one of an application with everything below it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DeleteConfig {
    /// The key.
    pub key: String,
}
