//! Finding out what went wrong, trying alerts, and ending a cluster. All of it is for operators only.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The last lines that failed commands printed, from every node that is online.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct GetOutput {
    /// Only those of this group.
    pub group: Option<String>,
}

/// What a command printed before its latest failure.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FailedOutput {
    /// The group.
    pub group: String,
    /// The resource.
    pub resource: String,
    /// The node on which it failed.
    pub node: String,
    /// When it ended: RFC 3339 in UTC.
    pub time: String,
    /// Its last lines, standard output and standard error together.
    pub lines: Vec<String>,
    /// Where that node has the whole output: a command or a file.
    pub rest: String,
}

/// Everything that support needs, from every node that answers, without secrets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GetReport {}

/// A cluster's state for support. It is meant for people: the fields of `nodes` may change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct SupportReport {
    /// The cluster's name.
    pub cluster: String,
    /// The node that was asked.
    pub seen_by: String,
    /// When it was made: RFC 3339 in UTC.
    pub time: String,
    /// The database, with secrets left out.
    pub config: BTreeMap<String, String>,
    /// Versions, status, log state, timings and events of each node that answered.
    pub nodes: BTreeMap<String, serde_json::Value>,
    /// The nodes that did not answer.
    pub silent: Vec<String>,
}

/// Sends a test event through alerts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TestAlerts {
    /// Only through this one.
    pub alert: Option<String>,
    /// From every node that is online, not only from the one that is asked.
    pub all_nodes: bool,
}

/// The result of testing one alert on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct AlertTest {
    /// The alert.
    pub alert: String,
    /// The node.
    pub node: String,
    /// Why it was not sent; none if it was.
    pub error: Option<String>,
}

/// Ends a stopped cluster: the owner releases the quorum disk, and every node forgets the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DestroyCluster {
    /// Do it. Without this the answer is only the plan, and the cluster need not be stopped.
    pub yes: bool,
}

/// What destroying a cluster affects.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Destruction {
    /// The cluster's name.
    pub cluster: String,
    /// It was done; false for a plan.
    pub done: bool,
    /// The nodes that forget the cluster.
    pub nodes: Vec<String>,
    /// The groups that are stopped and forgotten.
    pub groups: Vec<String>,
    /// The quorum disk, as the node that was asked names it.
    pub disk: String,
}
