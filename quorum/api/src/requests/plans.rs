//! Requests that handle the configuration as a file, and that preview the effect of a change.
//!
//! ```text
//!   PlanConfig { file } ──► ConfigPlan { steps } ──► CheckStep for each ──► ApplyStep for each
//!   POST /dry-run/groups/web/stop ──► ChangePlan
//! ```

use crate::admin::Premise;
use crate::constraints::POSITION_PATTERN;
use crate::extensible::extensible;
use quorum_core::database::Value;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The path prefix that makes a change request return its [`ChangePlan`] and change nothing.
///
/// A dry run is requested in the path rather than in a field, because an older service would ignore
/// the unknown field and apply the change.
pub const DRY_RUN: &str = "/dry-run";

/// The whole configuration as a file, without state and secrets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ExportConfig {}

extensible!(
    /// An exported configuration.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct ConfigFile {
        /// The database position at which the configuration was read.
        #[schemars(pattern(POSITION_PATTERN))]
        pub position: String,
        /// The text of the file.
        pub file: String,
    }
);

/// Returns what a configuration file would change, without changing anything.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PlanConfig {
    /// The text of the file.
    pub file: String,
    /// The name of the file, for messages.
    #[serde(default)]
    pub name: String,
}

extensible!(
    /// What applying a configuration file would change, and the steps that make the change.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct ConfigPlan {
        /// What would change.
        #[serde(flatten)]
        pub plan: ChangePlan,
        /// A token that identifies the cluster's configuration together with the plan's steps. The
        /// token changes if the configuration or the steps change.
        pub token: String,
        /// The nodes that the configuration file lists but the cluster lacks.
        pub invite: Vec<String>,
        /// The keys of the secrets that the configuration file lists but the cluster lacks.
        pub secrets: Vec<String>,
        /// The transactions to send, in this order.
        pub steps: Vec<ApplyStep>,
        /// The groups in the file that have instances, which get a change only one at a time.
        #[serde(default)]
        pub parents: Vec<String>,
    }
);

extensible!(
    /// One step of a [`ConfigPlan`], to be sent unmodified. Each step is one transaction.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct ApplyStep {
        /// What changes, object by object.
        pub objects: Vec<Revised>,
        /// Nodes that have not joined yet, but may already be referenced.
        #[serde(default)]
        pub awaited: Vec<String>,
        /// The groups that must be gone before the next step is sent.
        #[serde(default)]
        pub removes: Vec<String>,
    }
);

extensible!(
    /// What changes in one object.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Revised {
        /// The object's key, such as `groups/web`.
        pub object: String,
        /// A checksum of the object's configuration at the time of planning. The step is refused if
        /// that configuration has changed since.
        pub seen: u32,
        /// Full keys with their new values; null removes the key.
        pub changes: BTreeMap<String, Option<PlannedValue>>,
    }
);

/// A value of the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[non_exhaustive]
pub enum PlannedValue {
    /// A string.
    Text(String),
    /// A number.
    Number(i64),
    /// A boolean.
    Flag(bool),
    /// An ordered list of strings.
    List(Vec<String>),
}

impl From<PlannedValue> for Value {
    fn from(value: PlannedValue) -> Self {
        match value {
            PlannedValue::Text(text) => Self::Text(text),
            PlannedValue::Number(number) => Self::Number(number),
            PlannedValue::Flag(flag) => Self::Flag(flag),
            PlannedValue::List(texts) => Self::List(texts),
        }
    }
}

/// Asks the nodes whether they could run the resources in one step of a configuration plan. Changes
/// nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct CheckStep(pub ApplyStep);

extensible!(
    /// The nodes have no objection to a step.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Checked {
        /// What else the step would change on the nodes.
        pub remarks: Vec<String>,
    }
);

extensible!(
    /// What a change would do.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct ChangePlan {
        /// The database position that the plan is based on.
        #[schemars(pattern(POSITION_PATTERN))]
        pub position: String,
        /// Whether anything would change.
        pub changed: bool,
        /// The settings that would change.
        pub changes: Vec<Difference>,
        /// The groups and resources that would stop and start.
        pub actions: Vec<Action>,
        /// What else an operator should know.
        pub remarks: Vec<String>,
        /// The state to which a change that needs a confirmation can be bound.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub premise: Option<Premise>,
    }
);

extensible!(
    /// One key that would change.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Difference {
        /// How the key would change.
        pub op: Op,
        /// The key of a setting, or of a whole object that is removed.
        pub key: String,
        /// The current value. The value of a secret is not shown.
        pub from: Option<String>,
        /// The new value.
        pub to: Option<String>,
    }
);

/// How a key would change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Op {
    /// The key is added.
    Add,
    /// The key gets a new value.
    Change,
    /// The key is removed, with everything below it.
    Remove,
}

extensible!(
    /// One group or resource that would stop or start.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Action {
        /// The kind of action.
        pub action: Act,
        /// The group.
        pub group: String,
        /// The affected resource, if the rest of the group keeps running.
        pub resource: Option<String>,
        /// The current node.
        pub from: Option<String>,
        /// The node after the change.
        pub to: Option<String>,
        /// Why the group or resource would not run. Not set if the stop was requested.
        pub why: Option<String>,
        /// The action as a sentence.
        pub text: String,
    }
);

/// What a group or a resource would do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Act {
    /// Start.
    Start,
    /// Stop.
    Stop,
    /// Stop, and start on another node.
    Move,
    /// Stop, and start again on the same node.
    Restart,
}
