//! The status of each node, and the conditions of its membership.

use super::view::ms;
use crate::base::conditions::{Condition, Machine, NodeDetails};
use crate::groups::guests;
use quorum_api::documents::Node as NodeDocument;
use quorum_core::conditions::Kind;
use quorum_core::ids::NodeNumber;
use quorum_core::node::{Node, Now};
use quorum_core::placement::{Facts, Gap, NodeFacts, Votes};
use quorum_core::views::Views;
use std::net::SocketAddr;
use std::time::Duration;

/// How long other members may keep reporting a member as unreachable after it has come back.
const SETTLE_TIME: Duration = Duration::from_secs(5);

pub(super) struct NodeStatus {
    pub(super) document: NodeDocument,
    pub(super) state: NodeState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeState {
    Online,
    Paused,
    Offline,
    Unknown,
}

pub(super) fn all(
    node: &Node,
    seen: &Facts,
    now: Now,
    owner: Option<&str>,
    known: &[Condition],
) -> Vec<NodeStatus> {
    let is_shut_out = owner.is_none()
        && known
            .iter()
            .any(|one| matches!(one.kind, Kind::HasLeft | Kind::Rejected));
    let avoided = seen.quarantined_nodes(node.replica().database(), now.clock);
    let counts_room = guests::tracks_capacity(node);
    let lagging: Vec<_> = node.lagging(now.at).collect();
    let mut nodes = Vec::new();
    for one in node.views().nodes.values().filter(|one| !one.evicted) {
        let there = node.views().groups_on(&one.name);
        let how = seen.nodes.get(&one.name);
        // Do not show a node as offline if its lease expired only because it receives no database
        // changes. The operator needs to open a port, not to start the node.
        let is_up = how.is_some_and(|how| how.member) || lagging.contains(&one.number);
        let (state, word) = match (is_up, one.paused) {
            (true, true) => (NodeState::Paused, "paused"),
            (true, false) => (NodeState::Online, "online"),
            _ if node.is_isolated() || is_shut_out => (NodeState::Unknown, "unknown"),
            _ => (NodeState::Offline, "offline"),
        };
        let document = NodeDocument {
            name: one.name.clone(),
            number: one.number.0,
            state: word.to_owned(),
            owner: owner == Some(one.name.as_str()),
            leaving: one.leaving,
            groups: there.map(|group| group.name.clone()).collect(),
            for_ms: how.map_or(0, |how| ms(how.up_for)),
            addresses: one.addresses.clone(),
            avoided: avoided.contains(&one.name),
            room: counts_room.then(|| guests::node_capacity_usage(node, seen, one)),
        };
        nodes.push(NodeStatus { document, state });
    }
    nodes.sort_by_key(|one| one.document.number);
    nodes
}

/// Returns a condition for each offline node whose absence is not intended.
pub(super) fn offline(
    node: &Node,
    nodes: &[NodeStatus],
    now: Now,
) -> impl Iterator<Item = Condition> {
    let missed = nodes
        .iter()
        .filter(|one| one.state == NodeState::Offline && !one.document.leaving);
    missed.map(move |NodeStatus { document, .. }| {
        // For a node that is reachable but has no lease, `for_ms` measures something else.
        let is_unreachable = node
            .peer(NodeNumber(document.number))
            .is_some_and(|peer| !peer.heard);
        NodeDetails::Offline
            .about(&document.name)
            .explained_by(Some(Machine::node(&document.name)))
            .since(is_unreachable.then(|| now.clock.wall_ms.saturating_sub(document.for_ms)))
    })
}

/// Returns a condition for each member that is not receiving database changes.
pub(super) fn lagging(node: &Node, now: Now) -> impl Iterator<Item = Condition> {
    node.lagging(now.at).filter_map(|number| {
        let mut nodes = node.views().nodes.values();
        let one = nodes.find(|one| one.number == number)?;
        let heartbeats: SocketAddr = one.addresses.first()?.parse().ok()?;
        let port = heartbeats.port().saturating_add(1);
        Some(NodeDetails::Lagging { port }.about(&one.name))
    })
}

/// Returns a condition for each working quorum disk or member that some member cannot reach.
/// A failed rehearsal has a condition of its own.
pub(super) fn missing_connections(views: &Views, seen: &Facts, votes: &Votes) -> Vec<Condition> {
    let is_settled = |node: &NodeFacts| node.member && node.up_for >= SETTLE_TIME;
    let mut found = Vec::new();
    for (name, node) in seen.nodes.iter().filter(|(_, node)| node.member) {
        for (gap, why) in node.faults.gaps.clone() {
            if let Gap::Disk(wwid) = &gap
                && views.uses_disk(name)
                && !node.failed_rehearsals.contains(wwid)
                && let Some(disk) = votes.name_if_responding(wwid)
            {
                let disk = disk.to_owned();
                found.push(NodeDetails::DiskUnreachable { disk, why }.about(name));
            } else if let Gap::Node(peer) = gap
                && seen.nodes.get(&peer).is_some_and(is_settled)
            {
                found.push(NodeDetails::PeerUnreachable { peer, why }.about(name));
            }
        }
    }
    found
}
