//! The status of each node, and the conditions of its membership.

use super::details::{Condition, Machine, NodeDetails};
use crate::Instant;
use crate::conditions::Kind;
use crate::ids::NodeNumber;
use crate::membership::Role;
use crate::node::{Node, Now};
use crate::placement::{Facts, Gap, NodeFacts, Votes};
use crate::views::{self, Views};
use std::net::SocketAddr;
use std::time::Duration;

/// How long other members may keep reporting a member as unreachable after it has come back.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// What the responding node knows about one node.
#[derive(Clone, Debug)]
pub struct NodeVerdict {
    /// The node's name.
    pub name: String,
    /// Its number.
    pub number: NodeNumber,
    /// Whether it takes part.
    pub state: NodeState,
    /// Whether it is leaving or has left on request.
    pub is_leaving: bool,
    /// How long it has been a member, or has not been one, in milliseconds.
    pub for_ms: u64,
}

/// Whether a node takes part in the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeState {
    /// It is a member.
    Online,
    /// It is a member that gets no groups.
    Paused,
    /// It is no member.
    Offline,
    /// The responding node is cut off, and cannot tell.
    Unknown,
}

impl NodeState {
    /// Returns the word that documents use.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Paused => "paused",
            Self::Offline => "offline",
            Self::Unknown => "unknown",
        }
    }
}

pub(super) fn all(
    node: &Node,
    seen: &Facts,
    now: Now,
    owner: Option<&str>,
    known: &[Condition],
) -> Vec<NodeVerdict> {
    let is_shut_out = owner.is_none()
        && known
            .iter()
            .any(|one| matches!(one.kind, Kind::HasLeft | Kind::Rejected));
    let lagging: Vec<_> = node.lagging(now.at).collect();
    let mut nodes = Vec::new();
    for one in node.views().nodes.values().filter(|one| !one.evicted) {
        let how = seen.nodes.get(&one.name);
        // Do not show a node as offline if its lease expired only because it receives no database
        // changes. The operator needs to open a port, not to start the node.
        let is_up = how.is_some_and(|how| how.member) || lagging.contains(&one.number);
        let state = match (is_up, one.paused) {
            (true, true) => NodeState::Paused,
            (true, false) => NodeState::Online,
            _ if node.is_isolated() || is_shut_out => NodeState::Unknown,
            _ => NodeState::Offline,
        };
        let up_for = how.map_or(0, |how| how.up_for.as_millis());
        nodes.push(NodeVerdict {
            name: one.name.clone(),
            number: one.number,
            state,
            is_leaving: one.leaving,
            for_ms: up_for.try_into().unwrap_or(u64::MAX),
        });
    }
    nodes.sort_by_key(|one| one.number);
    nodes
}

/// Returns a condition for each offline node whose absence is not intended.
pub(super) fn offline(
    node: &Node,
    nodes: &[NodeVerdict],
    now: Now,
) -> impl Iterator<Item = Condition> {
    let missed = nodes
        .iter()
        .filter(|one| one.state == NodeState::Offline && !one.is_leaving);
    missed.map(move |one| {
        // For a node that is reachable but has no lease, `for_ms` measures something else.
        let is_unreachable = node.peer(one.number).is_some_and(|peer| !peer.heard);
        NodeDetails::Offline
            .about(&one.name)
            .explained_by(Some(Machine::node(&one.name)))
            .since(is_unreachable.then(|| now.clock.wall_ms.saturating_sub(one.for_ms)))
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

/// How long a member must miss a disk or another member before it reports that. This is longer than
/// the owner needs to record a lost node.
pub const REPORT_GAP_AFTER: Duration = Duration::from_secs(4);

/// Returns the other members that `node` would not reach if it replaced the owner now.
pub fn unreached_members(node: &Node, now: Instant) -> impl Iterator<Item = &views::Node> {
    let role = node.role(now);
    node.views().nodes.values().filter(move |one| {
        let is_other =
            matches!(role, Role::Member { owner } if ![owner, node.number()].contains(&one.number));
        let has_heartbeats = || node.peer(one.number).is_some_and(|peer| peer.has_link);
        is_other
            && one.incarnation.is_some()
            && !one.evicted
            && !(has_heartbeats() && node.is_connected(one.number))
    })
}
