//! The cluster's timing profile.

use crate::extensible::extensible;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Begins a change of the timing profile, which needs every node but no owner. The nodes finish it
/// by themselves. Repeating the request reports the progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SetProfile {
    /// The new profile: `fast`, `default`, `medium` or `classic`.
    pub profile: String,
    /// Accepts the risks that the plan lists.
    #[serde(default)]
    pub yes: bool,
    /// Returns the plan, and changes nothing.
    #[serde(default)]
    pub dry_run: bool,
}

impl SetProfile {
    /// Creates a request that accepts no risk.
    #[must_use]
    pub fn new(profile: impl Into<String>) -> Self {
        Self {
            profile: profile.into(),
            yes: false,
            dry_run: false,
        }
    }
}

extensible! {
    /// The plan or the progress of a change of the timing profile.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct ProfileChange {
        /// The profile in the database.
        pub from: String,
        /// The requested profile.
        pub to: String,
        /// False if the cluster already has that profile, or was already changing to it.
        pub changed: bool,
        /// For about how many seconds the whole change keeps groups from starting or moving.
        pub no_failover_s: u64,
        /// What must be accepted with `yes`.
        pub risks: Vec<String>,
        /// What the change waits for, while it is in progress.
        pub waits_for: Option<String>,
    }
}
