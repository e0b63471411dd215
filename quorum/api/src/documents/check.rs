//! The results of the nodes' self-checks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What `qctl cluster check` prints.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    /// The cluster's name.
    pub cluster: String,
    /// The node that was asked.
    pub seen_by: String,
    /// True if nothing needs attention.
    pub good: bool,
    /// The result of each check.
    pub findings: Vec<Finding>,
}

/// The result of one check.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Finding {
    /// `nodes`, `disk`, `times`, `clocks`, `networks`, `versions`, `programs`, `resources`,
    /// `alerts`, `fencing`, `watchdog`, or `status` for any other condition.
    #[schemars(extend("enum" = [
        "nodes", "disk", "times", "clocks", "networks", "versions", "programs", "resources", "alerts",
        "fencing", "watchdog", "status"
    ]))]
    pub about: String,
    /// Whether the check passed.
    pub good: bool,
    /// What was found.
    pub text: String,
    /// The recommended action. If the check passed but an action is recommended, the finding is a
    /// warning.
    pub next: Option<String>,
}
