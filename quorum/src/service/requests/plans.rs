//! The configuration as a file, and the plan of a change.
//!
//! ```text
//!   PlanConfig { file } ──► ConfigPlan { steps } ──► CheckStep for each ──► ApplyStep for each
//!   POST /dry-run/groups/web/stop ──► ChangePlan
//! ```

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// In front of the path of a change, this asks for its [`ChangePlan`] and changes nothing.
///
/// It is a path and not a field, because an older service ignores fields that it does not know and would make the change.
pub const DRY_RUN: &str = "/dry-run";

/// The whole configuration as a file, without state and secrets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ExportConfig {}

/// An exported configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ConfigFile {
    /// The position of the database that it was read from.
    pub position: String,
    /// The text of the file.
    pub file: String,
}

/// What a file would change. It changes nothing itself.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PlanConfig {
    /// The text of the file.
    pub file: String,
    /// The name of the file, for messages.
    #[serde(default)]
    pub name: String,
}

/// What a file would change, and the steps that do it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ConfigPlan {
    /// What would change.
    #[serde(flatten)]
    pub plan: ChangePlan,
    /// Identifies the cluster's configuration and these steps. It differs when either does.
    pub token: String,
    /// The nodes that the file lists and the cluster does not have.
    pub invite: Vec<String>,
    /// The keys of the secrets that the file lists and the cluster does not have.
    pub secrets: Vec<String>,
    /// The transactions to send, in this order.
    pub steps: Vec<ApplyStep>,
}

/// One step of a [`ConfigPlan`], sent as the plan has it. It is one transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ApplyStep {
    /// What changes, object by object.
    pub objects: Vec<Revised>,
    /// Nodes that have yet to join, and may be named already.
    #[serde(default)]
    pub awaited: Vec<String>,
    /// These groups have to be gone before the next step is sent.
    #[serde(default)]
    pub removes: Vec<String>,
}

/// What changes in one object.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Revised {
    /// Its key, such as `groups/web`.
    pub object: String,
    /// A checksum of its configuration when the plan was made. The step is refused when that has changed.
    pub seen: u32,
    /// Whole keys with their new values; none removes what is there.
    pub changes: BTreeMap<String, Option<PlannedValue>>,
}

/// A value of the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
#[non_exhaustive]
pub enum PlannedValue {
    /// A text.
    Text(String),
    /// A number.
    Number(i64),
    /// Yes or no.
    Flag(bool),
    /// Texts in an order.
    List(Vec<String>),
}

/// Asks the nodes whether they could run the resources of a step. It changes nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct CheckStep(pub ApplyStep);

/// The nodes have no objection to a step.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Checked {
    /// What else the step would change on the nodes.
    pub remarks: Vec<String>,
}

/// What a change would do.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ChangePlan {
    /// The position of the database that it was made from.
    pub position: String,
    /// Something would change.
    pub changed: bool,
    /// The settings that would change.
    pub changes: Vec<Difference>,
    /// The groups and resources that would stop and start.
    pub actions: Vec<Action>,
    /// What else an operator should know.
    pub remarks: Vec<String>,
}

/// One key that would change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Difference {
    /// How it would change.
    pub op: Op,
    /// The key of a setting, or of a whole object that is removed.
    pub key: String,
    /// Its value now. The value of a secret is not shown.
    pub from: Option<String>,
    /// Its value afterwards.
    pub to: Option<String>,
}

/// How a key would change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Op {
    /// It is new.
    Add,
    /// It gets another value.
    Change,
    /// It is removed, with everything below it.
    Remove,
}

/// One group or resource that would stop or start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Action {
    /// What it would do.
    pub action: Act,
    /// The group.
    pub group: String,
    /// The resource, if the rest of the group continues.
    pub resource: Option<String>,
    /// Where it runs now.
    pub from: Option<String>,
    /// Where it would run.
    pub to: Option<String>,
    /// Why it would not run, if nobody asked for that.
    pub why: Option<String>,
    /// The same as a sentence.
    pub text: String,
}

/// What a group or a resource would do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Act {
    /// It starts.
    Start,
    /// It stops.
    Stop,
    /// It stops, and starts on another node.
    Move,
    /// It stops, and starts on the same node.
    Restart,
}
