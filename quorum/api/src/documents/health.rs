//! The verdict on a cluster's health, which is sent together with its status.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `healthy` without problems, `degraded` if the groups run but something needs attention, and
/// `down` if a group that should run does not, or no group can run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
#[expect(
    missing_docs,
    reason = "comments would turn the schema's plain enum into a union"
)]
pub enum HealthState {
    Healthy,
    Degraded,
    Down,
}

/// How serious a cluster's problems are, and what causes them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Health {
    /// How serious the problems are.
    pub state: HealthState,
    /// The problems in short: causes first, with one line for each missing machine.
    pub summary: Vec<String>,
}

impl Health {
    /// Creates a verdict.
    #[must_use]
    pub const fn new(state: HealthState, summary: Vec<String>) -> Self {
        Self { state, summary }
    }
}
