//! The small answer that a page polls.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Whether anything has changed, and how the machines are.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Pulse {
    /// The node that answers.
    pub seen_by: String,
    /// Its wall clock, written as events have it.
    pub time: String,
    /// An opaque text that changes when the database, the membership, a report of a node or the events change.
    pub stamp: String,
    /// The number of this node's last event.
    pub last_event: u64,
    /// The machines, by name.
    pub machines: BTreeMap<String, Machine>,
    /// Mixed versions, a pending upgrade, and groups under an old monitor.
    #[serde(default)]
    pub version_notes: Vec<super::VersionNote>,
}

/// A machine, as far as the status does not describe it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Machine {
    /// The node that answers hears it now.
    pub heard: bool,
    /// How long it has been silent; none while it is heard, and when this start of the service has never heard it.
    pub silent_ms: Option<u64>,
    /// The version of its program, once it has reported that.
    pub version: Option<String>,
    /// Its memory, while it is heard.
    pub memory: Option<Memory>,
}

/// The memory of a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Memory {
    /// All of it.
    pub total_bytes: u64,
    /// What programs can still get without swapping.
    pub available_bytes: u64,
}
