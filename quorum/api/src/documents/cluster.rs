//! The documents that describe a cluster. `qctl` derives its text output from them too.

use super::{Condition, GroupFacts, GroupFencing, Health, ParentGroup};
use crate::constraints::POSITION_PATTERN;
use crate::constraints::{DISK_STATES, GROUP_STATES, NODE_STATES, RESOURCE_STATES};
use crate::extensible::extensible;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

extensible!(
    /// The cluster, as one node sees it.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Status {
        /// The cluster's name.
        pub cluster: String,
        /// True if there are no problems.
        pub healthy: bool,
        /// A short description of each problem.
        pub problems: Vec<String>,
        /// The node that was asked.
        pub seen_by: String,
        /// The log position of the responding node's database replica.
        #[schemars(pattern(POSITION_PATTERN))]
        pub position: String,
        /// The owner of the quorum disk, as far as this node knows.
        pub owner: Option<String>,
        /// This node's role: `owner`, `member`, `orphan` or `seeking`.
        #[schemars(extend("enum" = ["owner", "member", "orphan", "seeking"]))]
        pub role: String,
        /// The quorum disk.
        pub disk: Disk,
        /// All quorum disks, if the cluster uses a set of disks. In that case, `disk` is a member of
        /// the set.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub disks: Option<DiskSet>,
        /// The nodes.
        pub nodes: Vec<Node>,
        /// The groups.
        pub groups: Vec<Group>,
        /// The cluster-wide hold for infrastructure maintenance. During the hold, the cluster does not
        /// check, restart or move groups.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub hold: Option<Hold>,
        /// The verdict.
        #[serde(flatten)]
        pub health: Health,
        /// What each group's failover waits for, by group name.
        #[serde(default)]
        pub fencing: BTreeMap<String, GroupFencing>,
        /// The roll, while it is running or halted.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub roll: Option<crate::requests::RollStatus>,
        /// The groups that have instances, by name.
        #[serde(default)]
        pub parents: BTreeMap<String, ParentGroup>,
        /// The conditions, the worst first.
        #[serde(default)]
        pub conditions: Vec<Condition>,
        /// The worst condition in one line, unless the cluster is healthy.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub headline: Option<String>,
        /// The timing profile.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub profile: Option<String>,
        /// The facts behind `why`, for each group that has any.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        pub group_facts: BTreeMap<String, GroupFacts>,
    }
);

/// A hold on all groups.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Hold {
    /// When the hold expires, in UTC.
    pub until: String,
    /// The remaining time, in milliseconds.
    pub left_ms: u64,
}

/// The quorum disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Disk {
    /// The disk's name on this node.
    pub name: String,
    /// The disk's world-wide name.
    pub wwid: String,
    /// The age of the last proof of disk ownership, if this node owns the quorum disk.
    pub proof_age_ms: Option<u64>,
}

/// A set of quorum disks. Decisions require a majority of the disks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DiskSet {
    /// The number of disks that form a majority.
    #[schemars(range(min = 1))]
    pub needed: usize,
    /// How many more disks may fail.
    pub may_fail: usize,
    /// Whether the set is being changed.
    pub changing: bool,
    /// The disks, including spares and disks that are being added.
    pub list: Vec<SetDisk>,
}

/// One disk of a set.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetDisk {
    /// The disk's name on the node that added it.
    pub disk: String,
    /// The disk's world-wide name.
    pub wwid: String,
    /// The disk's state as last reported by the owner: `current`, `catching-up`, `not-responding`,
    /// `damaged` or `spare`. If there is no owner, the state is `unknown`, or `not-responding` for
    /// a hosted disk that this node cannot reach.
    #[schemars(extend("enum" = DISK_STATES))]
    pub state: String,
    /// Whether the disk has a vote.
    pub counts: bool,
    /// Whether the disk will have a vote once all requested changes are complete.
    pub wanted: bool,
    /// Whether the disk is a spare.
    pub spare: bool,
}

/// A node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    /// The node's name.
    pub name: String,
    /// The node's number.
    #[schemars(range(min = 1))]
    pub number: u8,
    /// `online`, `paused` or `offline`; `unknown` if the responding machine is cut off from all
    /// networks and reaches no other node.
    #[schemars(extend("enum" = NODE_STATES))]
    pub state: String,
    /// Whether the node owns the quorum disk.
    pub owner: bool,
    /// Whether the node is about to leave.
    pub leaving: bool,
    /// The groups that run on the node.
    pub groups: Vec<String>,
    /// How long the node has been in this state, in milliseconds.
    pub for_ms: u64,
    /// The node's addresses.
    pub addresses: Vec<String>,
    /// Whether the cluster has recently lost this node several times. If so, the node gets a group
    /// only if no other node can run that group.
    #[serde(default)]
    pub avoided: bool,
    /// The node's capacity, and how much of it the groups use. Present only if some group in the
    /// cluster specifies memory or processors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<Room>,
}

extensible!(
    /// The memory and the processors of a node.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Room {
        /// The memory available to groups, in MiB; 0 if unknown.
        pub memory_mib: u64,
        /// The memory allocated to groups, in MiB.
        pub memory_taken_mib: u64,
        /// The number of processors available to groups; 0 if unknown.
        pub processors: u64,
        /// The number of processors allocated to groups.
        pub processors_taken: u64,
    }
);

/// A group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Group {
    /// The group's name.
    pub name: String,
    /// `online`, `starting`, `stopping`, `stopped`, `failed` or `waiting`.
    #[schemars(extend("enum" = GROUP_STATES))]
    pub state: String,
    /// The node that the group is assigned to.
    pub node: Option<String>,
    /// Whether the group should run.
    pub wanted: bool,
    /// Whether an operator has put the group on hold.
    pub held: bool,
    /// The group's state, as a phrase to print after the group's name.
    pub why: String,
    /// The node that the group would fail over to, if there is one.
    pub next: Option<String>,
    /// For each other node, the reason why it cannot run the group.
    pub obstacles: BTreeMap<String, String>,
    /// The group's resources, each with its state.
    pub resources: BTreeMap<String, Resource>,
}

/// A resource.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Resource {
    /// The resource's type.
    pub kind: String,
    /// The resource's state, as one word.
    #[schemars(extend("enum" = RESOURCE_STATES))]
    pub state: String,
    /// The cause if the resource has failed; otherwise its latest progress message.
    pub why: Option<String>,
    /// Why its health check is failing, while the resource is still online.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_failure: Option<String>,
    /// Why the job of an online timer has failed or will not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_failure: Option<String>,
    /// The type-specific parameters.
    pub parameters: BTreeMap<String, String>,
}

impl Resource {
    /// The value of `why` after `qctl resource stop`.
    pub const STOPPED: &str = quorum_core::verdict::STOPPED_ON_REQUEST;
}

/// A network.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Network {
    /// The network's name.
    pub name: String,
    /// The network's prefix, such as `10.0.0.0/24`.
    pub prefix: String,
    /// `clients`, `cluster`, `both` or `nothing`.
    #[serde(rename = "for")]
    #[schemars(extend("enum" = ["clients", "cluster", "both", "nothing"]))]
    pub purpose: String,
    /// `up`, `partitioned`, `down`, or `unknown` if no node is on the network.
    #[schemars(extend("enum" = ["up", "partitioned", "down", "unknown"]))]
    pub state: String,
    /// Each node's state on the network.
    pub nodes: BTreeMap<String, Interface>,
}

/// A node's state on a network.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Interface {
    /// `up`; `failed`: the node's interface does not work; `unreachable`: the node reaches no other
    /// node on this network; `absent`: the node has no address on it; `unknown`: the node is
    /// offline.
    #[schemars(extend("enum" = ["up", "failed", "unreachable", "absent", "unknown"]))]
    pub state: String,
    /// The interface.
    pub interface: Option<String>,
    /// The node's own address on the network.
    pub address: Option<String>,
    /// Why the interface has failed.
    pub why: Option<String>,
    /// The nodes that are unreachable from this node on the network.
    pub silent: Vec<String>,
}

/// The result of a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Changed {
    /// Whether anything had to change.
    pub changed: bool,
    /// The position of the record that made the change.
    #[schemars(pattern(POSITION_PATTERN))]
    pub position: String,
    /// True once every node's replies are guaranteed to reflect the change.
    pub everywhere: bool,
    /// The outcome for the affected group or node.
    pub result: Option<String>,
    /// Messages for the operator about side effects of the change.
    #[serde(default)]
    pub remarks: Vec<String>,
}

extensible!(
    /// The predicted effect of a failure or change.
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
    #[non_exhaustive]
    pub struct Plan {
        /// The scenario that was evaluated.
        pub what: String,
        /// The groups that would be affected.
        pub groups: Vec<Fate>,
        /// Whether the other nodes have capacity for every group of the failing node. Present only if
        /// some group in the cluster specifies memory or processors.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub absorbed: Option<bool>,
        /// What the failover of each affected group waits for, by group name.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        pub fencing: BTreeMap<String, GroupFencing>,
        /// The conditions that make the cluster unhealthy already, except the states of groups.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub conditions: Vec<Condition>,
        /// Further effects of the failure, and what the prediction assumes.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub remarks: Vec<String>,
    }
);

/// The predicted outcome for one group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Fate {
    /// The group.
    pub group: String,
    /// The node that runs the group now.
    pub from: Option<String>,
    /// The node that would run the group.
    pub to: Option<String>,
    /// Why the group would not run.
    pub why: Option<String>,
    /// The approximate time from the failure until the group starts on its new node, in
    /// milliseconds. The lost node's lease must expire first. Null if no node is lost.
    #[serde(default)]
    pub after_ms: Option<u64>,
}

impl Status {
    /// Returns whether the responding node is still catching up. If so, this document may lack some
    /// groups and nodes.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        let behind = quorum_core::conditions::Kind::Behind.name();
        self.conditions.iter().any(|one| one.kind == behind)
    }
}
