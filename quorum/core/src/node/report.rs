//! What a node reports about itself. It is never logged, so each new owner collects it again.
//!
//! A new fact is a new numbered field here or in [`GroupReport`]. A program skips the fields that
//! it does not know, so a new field needs only a default, while a new variant needs a new level.

use crate::SharedMap;
use crate::copies::MoveLosses;
use crate::guest::Notice;
use crate::ids::{Incarnation, NodeNumber, Position};
use crate::migration::{SOURCE_SUFFIX, TARGET_SUFFIX};
use crate::placement::Gap;
use crate::reach::Reach;
use crate::resource::{GroupReport, GroupStage};
use crate::views::Size;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// The beginning of the message of a node that cannot listen for HTTPS. Nodes below protocol level
/// 5 recognise it, so it must not change.
pub const NOT_SERVED: &str = "cannot be served";

/// A node's runtime state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct NodeReport {
    /// The node's incarnation.
    #[n(0)]
    pub incarnation: Incarnation,
    /// A sequence number within the incarnation. A later report replaces an earlier one, regardless
    /// of arrival order.
    #[n(1)]
    pub number: u64,
    /// The groups that concern this node.
    #[n(2)]
    pub groups: SharedMap<String, GroupReport>,
    /// The migration endpoints on this node. Their resources are the steps.
    #[n(3)]
    pub endpoints: SharedMap<Endpoint, GroupReport>,
    /// The node's findings about guests, by group and kind.
    #[n(4)]
    pub notices: SharedMap<(String, Notice), String>,
    /// What the node's probes have found.
    #[n(5)]
    pub findings: Findings,
    /// Whether the node's monitors have a freezer. Without one they take longer to suspend
    /// processes.
    #[n(6)]
    pub has_freezer: bool,
    /// The node's capacity for groups. Versions without guest support do not report it.
    #[n(7)]
    pub size: Option<Size>,
}

/// What a node can reach and use.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Findings {
    /// The node's interface state, by network name.
    #[n(0)]
    pub networks: BTreeMap<String, Interface>,
    /// Whether the node reaches the references, by network name.
    #[n(1)]
    pub references: BTreeMap<String, Reach>,
    /// What else the node cannot reach or use, each with the reason.
    #[n(2)]
    pub gaps: BTreeMap<Gap, String>,
    /// Whether the cause of [`Gap::Certificate`] is that the node cannot listen. Its reason then
    /// begins with [`NOT_SERVED`].
    #[n(3)]
    pub is_https_down: bool,
    /// The quorum disks whose [`Gap::Disk`] stands for a failed rehearsal, by world-wide name.
    #[cbor(n(4), default)]
    pub failed_rehearsals: BTreeSet<String>,
    /// The quorum disks that the node holds, and on which its reservation changes time out.
    #[cbor(n(5), default)]
    pub slow_changes: BTreeSet<String>,
    /// What a move would lose, for each group whose primary is on the node.
    #[cbor(n(6), default)]
    pub move_losses: BTreeMap<String, MoveLosses>,
    /// What agents say about resources whose groups are elsewhere, if the node asks them.
    #[n(7)]
    pub agents: Option<AgentReplies>,
    /// When timers have last elapsed, if the log lacks that: by group and resource, in seconds
    /// since 1970.
    #[cbor(n(8), default)]
    pub timer_runs: BTreeMap<(String, String), u32>,
    /// What the node has proved as a member.
    #[n(9)]
    pub rehearsed: Option<Rehearsed>,
}

/// The takeovers that a member has rehearsed with success since it joined an owner.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Rehearsed {
    /// The owner. Under another one, the member may share its nexus or have lost its path.
    #[n(0)]
    pub owner: NodeNumber,
    /// The quorum disks, by world-wide name.
    #[n(1)]
    pub disks: BTreeSet<String>,
}

/// What a node has learned from the agents of resources that it does not run.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct AgentReplies {
    /// The agent of each resource that was added up to this position has been asked.
    #[n(0)]
    pub asked_up_to: Position,
    /// The resources that have just been reported as running, as pairs of group and resource.
    #[n(1)]
    pub running: BTreeSet<(String, String)>,
}

/// A node's state in one network.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Interface {
    /// The interface name, or `None` if the node has no address in the network.
    #[n(0)]
    pub name: Option<String>,
    /// The node's address.
    #[n(1)]
    pub address: Option<String>,
    /// Why the interface is unusable, such as a missing link.
    #[n(2)]
    pub fault: Option<String>,
    /// The members that have an address in this network but are unreachable over it.
    #[n(3)]
    pub silent: BTreeSet<NodeNumber>,
}

/// One end of a group's live migration.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub enum Endpoint {
    /// The node receives the guest of this group.
    #[n(0)]
    Target(#[n(0)] String),
    /// The node sends the guest of this group.
    #[n(1)]
    Source(#[n(0)] String),
}

impl Endpoint {
    pub(crate) const fn group(&self) -> &String {
        let (Self::Target(group) | Self::Source(group)) = self;
        group
    }
}

impl Findings {
    pub(super) fn reaches_disk(&self, wwid: &str) -> bool {
        !self.gaps.contains_key(&Gap::Disk(wwid.to_owned()))
    }
}

impl NodeReport {
    /// Creates an empty report.
    #[must_use]
    pub fn new(incarnation: Incarnation, number: u64) -> Self {
        Self {
            incarnation,
            number,
            groups: SharedMap::default(),
            endpoints: SharedMap::default(),
            notices: SharedMap::default(),
            findings: Findings::default(),
            has_freezer: false,
            size: None,
        }
    }

    /// Returns what the node reports about the references of `network`.
    #[must_use]
    pub fn reach(&self, network: &str) -> Option<&Reach> {
        self.findings.references.get(network)
    }

    /// Returns a group of which a resource or a migration step may be running on the node.
    #[must_use]
    pub fn any_running_group(&self) -> Option<&String> {
        let endpoints = self.endpoints.iter();
        let endpoints = endpoints.map(|(endpoint, report)| (endpoint.group(), report));
        // A report without an assignment only means that the group cannot run on this node.
        let (group, _) = self.groups.iter().chain(endpoints).find(|(_, report)| {
            report.stage != GroupStage::Stopped && report.assignment != Position::START
        })?;
        Some(group)
    }
}

impl Endpoint {
    /// Returns the endpoint that a monitor runs as the group `name`.
    pub(super) fn named(name: &str) -> Option<Self> {
        let group = |suffix| name.strip_suffix(suffix).map(str::to_owned);
        let source = group(SOURCE_SUFFIX).map(Self::Source);
        source.or_else(|| group(TARGET_SUFFIX).map(Self::Target))
    }
}
