//! The part of a node's state on which the protocols depend.

use crate::Instant;
use crate::ids::NodeNumber;
use crate::membership::Role;
use crate::node::{Node, NodeReport};
use std::collections::{BTreeMap, BTreeSet};

/// What a node knows about itself and its cluster at one instant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Facts {
    /// This node's number.
    pub me: NodeNumber,
    /// This node's name.
    pub name: String,
    /// The cluster's name.
    pub cluster: String,
    /// This node's name for the quorum disk.
    pub disk: String,
    /// Whether this node runs without its quorum disk.
    pub without_disk: bool,
    /// The nodes in the database that are not evicted.
    pub nodes: BTreeMap<String, NodeNumber>,
    /// The names of the evicted nodes.
    pub evicted: BTreeSet<String>,
    /// The other nodes that are members.
    pub members: BTreeSet<NodeNumber>,
    /// The other nodes whose heartbeats are arriving.
    pub reachable: BTreeSet<NodeNumber>,
    /// When a node was most recently lost, counting only nodes that are still unreachable. A loss
    /// that is known only from the owner's roster counts as happening now.
    pub last_loss: Option<Instant>,
    /// Whether this node is the owner or has a lease from an owner.
    pub has_owner: bool,
    /// Whether this node has left the cluster.
    pub has_left: bool,
    /// Whether the cluster is stopped.
    pub is_stopped: bool,
    /// Whether the cluster is held for maintenance.
    pub is_held: bool,
    /// The first group that is held for maintenance.
    pub held_group: Option<String>,
    /// The first group that has not stopped on this node.
    pub running_group: Option<String>,
}

impl Facts {
    /// Creates the facts for a node that knows only its own membership record.
    #[must_use]
    pub fn new(me: NodeNumber, name: &str, cluster: &str, disk: &str, without_disk: bool) -> Self {
        Self {
            me,
            name: name.to_owned(),
            cluster: cluster.to_owned(),
            disk: disk.to_owned(),
            without_disk,
            nodes: BTreeMap::new(),
            evicted: BTreeSet::new(),
            members: BTreeSet::new(),
            reachable: BTreeSet::new(),
            last_loss: None,
            has_owner: false,
            has_left: false,
            is_stopped: false,
            is_held: false,
            held_group: None,
            running_group: None,
        }
    }

    /// Adds what `node` knows at `now`.
    #[must_use]
    pub fn with_node(self, node: &Node, now: Instant) -> Self {
        let views = node.views();
        let nodes = views.nodes.values().filter(|one| !one.evicted);
        let evicted = views.nodes.values().filter(|one| one.evicted);
        let members = node.others().filter(|other| other.member);
        let reachable = node.others().filter(|other| other.heard);
        let unreachable = node.others().filter(|other| !other.heard);
        let is_checked = node.has_checked_unreachable_peers();
        let held = views.groups.values().find(|group| group.held);
        let own = node.reports().get(&self.me);
        let running = own.and_then(NodeReport::any_running_group);
        Self {
            nodes: nodes.map(|one| (one.name.clone(), one.number)).collect(),
            evicted: evicted.map(|one| one.name.clone()).collect(),
            members: members.map(|other| other.node).collect(),
            reachable: reachable.map(|other| other.node).collect(),
            last_loss: unreachable
                .map(|other| if is_checked { other.since } else { now })
                .max(),
            has_owner: matches!(node.role(now), Role::Owner { .. } | Role::Member { .. }),
            has_left: node.has_left(),
            is_stopped: views.cluster.stopped,
            is_held: views.cluster.held_until_ms.is_some(),
            held_group: held.map(|group| views.name_to_unhold(group).to_owned()),
            running_group: running.cloned(),
            ..self
        }
    }
}
