//! What the nodes found when they checked themselves.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What `qctl cluster check` prints.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    /// The cluster's name.
    pub cluster: String,
    /// The node that was asked.
    pub seen_by: String,
    /// Nothing needs attention.
    pub good: bool,
    /// What was looked at.
    pub findings: Vec<Finding>,
}

/// One thing that was looked at.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// `nodes`, `disk`, `times`, `clocks`, `networks`, `versions`, `programs` or `alerts`.
    pub about: String,
    /// It is as it should be.
    pub good: bool,
    /// What was found.
    pub text: String,
    /// What to do about it. A good finding that has this is a warning.
    pub next: Option<String>,
}
