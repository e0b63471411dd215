//! What `qctl` prints about a cluster, as documents: text is made of the same.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The cluster, as one node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The cluster's name.
    pub cluster: String,
    /// Nothing is wrong.
    pub healthy: bool,
    /// What is wrong, in a few words each.
    pub problems: Vec<String>,
    /// The node that was asked.
    pub seen_by: String,
    /// How far its copy of the database is.
    pub position: String,
    /// The owner of the quorum disk, as far as this node knows.
    pub owner: Option<String>,
    /// What this node is: `owner`, `member`, `orphan` or `seeking`.
    pub role: String,
    /// The quorum disk.
    pub disk: Disk,
    /// All quorum disks, where the cluster has a set of them. `disk` is one of those then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disks: Option<DiskSet>,
    /// The nodes.
    pub nodes: Vec<Node>,
    /// The groups.
    pub groups: Vec<Group>,
    /// Somebody works on what the cluster stands on: its groups are neither checked, restarted nor moved meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
}

impl Status {
    /// The problem of a node that knows an owner, and has not had a current copy of the database since its start.
    pub(crate) const BEHIND: &str =
        "this machine has not caught up with the cluster yet, and may show an earlier state";

    /// Whether the node is still catching up, so that groups and nodes may be missing here.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.problems.iter().any(|problem| problem == Self::BEHIND)
    }
}

/// All groups are held.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Hold {
    /// Until then, in UTC.
    pub until: String,
    /// So long is left of it.
    pub left_ms: u64,
}

/// The quorum disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Disk {
    /// How this node names it.
    pub name: String,
    /// Its world-wide name.
    pub wwid: String,
    /// The age of the last proof of ownership, where this node is the owner.
    pub proof_age_ms: Option<u64>,
}

/// A set of quorum disks, of which a majority decides.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DiskSet {
    /// How many are a majority.
    pub needed: usize,
    /// How many more may fail.
    pub may_fail: usize,
    /// The set is being changed.
    pub changing: bool,
    /// The disks, with the spares and those that are being added.
    pub list: Vec<SetDisk>,
}

/// One disk of a set.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetDisk {
    /// Its name on the node that added it.
    pub disk: String,
    /// Its world-wide name.
    pub wwid: String,
    /// `current`, `catching-up`, `not-responding` or `spare`, as the owner has last reported it.
    /// Without an owner: `unknown`, or `not-responding` for a hosted disk that this node cannot reach.
    pub state: String,
    /// It has a vote.
    pub counts: bool,
    /// It has one when every change that was asked for is made.
    pub wanted: bool,
    /// It stands by.
    pub spare: bool,
}

/// A node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Its number.
    pub number: u8,
    /// `online`, `paused` or `offline`; `unknown` on a machine that hears nobody, since no network leads to it.
    pub state: String,
    /// It owns the quorum disk.
    pub owner: bool,
    /// It is about to leave.
    pub leaving: bool,
    /// The groups that run there.
    pub groups: Vec<String>,
    /// For so long it has been as it is.
    pub for_ms: u64,
    /// Where it is reached.
    pub addresses: Vec<String>,
    /// It was lost so often of late that it gets a group only when no other can.
    #[serde(default)]
    pub avoided: bool,
    /// What it has for groups, and what they take; only in a cluster in which a group has memory or processors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<Room>,
}

/// The memory and the processors of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Room {
    /// What groups may take, in MiB; 0 if that is not known.
    pub memory_mib: u64,
    /// What they take.
    pub memory_taken_mib: u64,
    /// The processors that groups may take; 0 if that is not known.
    pub processors: u64,
    /// What they take.
    pub processors_taken: u64,
}

/// A group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Group {
    /// Its name.
    pub name: String,
    /// `online`, `starting`, `stopping`, `stopped`, `failed` or `waiting`.
    pub state: String,
    /// The node that is named for it.
    pub node: Option<String>,
    /// It is to run.
    pub wanted: bool,
    /// Somebody has said "hands off".
    pub held: bool,
    /// How it stands, in words that go behind its name.
    pub why: String,
    /// Where it goes if its node fails; none when it has nowhere to go.
    pub next: Option<String>,
    /// What keeps each other node from it.
    pub obstacles: BTreeMap<String, String>,
    /// Its resources, each with its state.
    pub resources: BTreeMap<String, Resource>,
}

/// A resource.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Resource {
    /// Its type.
    pub kind: String,
    /// How it is, in a word.
    pub state: String,
    /// Why, when it has failed; else what it has said last of how far it is.
    pub why: Option<String>,
    /// What its type wants to know.
    pub parameters: BTreeMap<String, String>,
}

/// A network.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Network {
    /// Its name.
    pub name: String,
    /// Its addresses, such as `10.0.0.0/24`.
    pub prefix: String,
    /// `clients`, `cluster`, `both` or `nothing`.
    #[serde(rename = "for")]
    pub purpose: String,
    /// `up`, `partitioned`, `down`, or `unknown` when no node is there.
    pub state: String,
    /// How each node stands there.
    pub nodes: BTreeMap<String, Interface>,
}

/// How a node stands in a network.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Interface {
    /// `up`; `failed`: its interface does not work; `unreachable`: it hears no other node there; `absent`: it has no address
    /// there; `unknown`: the node is offline.
    pub state: String,
    /// The interface.
    pub interface: Option<String>,
    /// The node's own address there.
    pub address: Option<String>,
    /// Why the interface has failed.
    pub why: Option<String>,
    /// The nodes that it does not hear there.
    pub silent: Vec<String>,
}

/// What came of a change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Changed {
    /// Something had to change.
    pub changed: bool,
    /// The record that did it.
    pub position: String,
    /// Nobody answers with anything older any more.
    pub everywhere: bool,
    /// What has come of it, for a group or a node.
    pub result: Option<String>,
    /// What else has changed for people.
    #[serde(default)]
    pub remarks: Vec<String>,
}

/// What would happen.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Plan {
    /// What is asked about.
    pub what: String,
    /// The groups that would not stay as they are.
    pub groups: Vec<Fate>,
    /// The other nodes have room for every group of the one that fails; only in a cluster in which a group has memory or processors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absorbed: Option<bool>,
}

/// What would become of a group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Fate {
    /// The group.
    pub group: String,
    /// Where it runs now.
    pub from: Option<String>,
    /// Where it would run.
    pub to: Option<String>,
    /// Why it would not.
    pub why: Option<String>,
    /// About so long after the failure it starts there: its lease on the lost node has to end first. None where no node is lost.
    #[serde(default)]
    pub after_ms: Option<u64>,
}
