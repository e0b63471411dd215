//! What is wrong with a cluster, as values for programs.

use crate::extensible::extensible;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

extensible!(
    /// A fault that is present, or that no fresh evidence rules out.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Condition {
        /// The kind of fault, such as `node-offline`. Later versions add kinds.
        pub kind: String,
        /// `cluster`, `node`, `disk`, `network`, `group` or `secret`.
        pub subject_type: String,
        /// The name of the subject; empty for the cluster.
        pub subject: String,
        /// `true`, or `unknown` if the evidence is missing or has expired.
        pub status: String,
        /// `warning`, `degraded` or `down`. A warning leaves the cluster healthy.
        pub severity: String,
        /// The earliest time at which the responding node knows the condition to have held, in UTC.
        pub since: String,
        /// How long a probe's result counts. Absent if the condition is derived for each request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub valid_for_ms: Option<u64>,
        /// The node or witness whose absence would explain the condition.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub machine: Option<String>,
        /// The sentence for people. Its wording may change.
        pub text: String,
        /// What to do. The first step needs no consent; one that the sentence names applies only as
        /// it says. Empty for a warning, and if the cause is maintenance or has its own condition.
        #[serde(default)]
        pub steps: Vec<NextStep>,
        /// The facts behind the sentence, which depend on the kind.
        #[serde(default)]
        pub details: Map<String, Value>,
        /// How many more conditions of this kind the list omits.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub more: Option<u64>,
    }
);

extensible!(
    /// One thing to do about a condition.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct NextStep {
        /// The command line. A word in capitals is a placeholder.
        pub command: String,
        /// What the command does, or what to do besides.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub note: Option<String>,
        /// The group, or `disk`, whose state the command explains.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub explains: Option<String>,
    }
);

extensible!(
    /// The facts behind a group's `why`.
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct GroupFacts {
        /// Why the group waits: `due` to start, for a lost node's `lease`, for a `copy`, `frozen`,
        /// or `held`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub wait: Option<String>,
        /// The most serious fault of a resource.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub fault: Option<ResourceFault>,
        /// Why the cluster has given up on the group.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub failure: Option<String>,
        /// The resources that an operator has stopped.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub stopped: Vec<String>,
        /// The groups that a failover of this one would displace.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub displaces: Vec<String>,
        /// A stopped resource, if the group is online without any of its main resources.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub stopped_main: Option<String>,
        /// The longest recent start in seconds, if it was slow enough to delay a failover.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub longest_start_s: Option<u32>,
    }
);

extensible!(
    /// The fault of one resource.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct ResourceFault {
        /// `failed`, `left-over`, or a failing `check` or `timer`.
        pub kind: String,
        /// The resource's name.
        pub resource: String,
        /// The cause, for people.
        pub reason: String,
    }
);
