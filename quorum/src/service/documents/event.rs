//! One line of a node's journal.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// One event, as it is kept and printed.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Event {
    /// Its place in this node's journal.
    pub number: u64,
    /// When, by this node's wall clock: RFC 3339 in UTC with milliseconds. Such texts sort like their times.
    pub time: String,
    /// What kind of event, for programs: `node-lost`.
    pub kind: String,
    /// What it is about: names of nodes, groups, resources and networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub of: Vec<String>,
    /// What has happened, for people.
    pub text: String,
    /// Figures and causes, by kind.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub details: Map<String, Value>,
}
