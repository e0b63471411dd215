//! What a failure does to what is seen, before the planner is asked: a node, a network, the quorum disk.

use super::{FailureSeen, NodeSeen, Seen};
use crate::ids::Position;
use crate::views::{Group, Network, Node, Views};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// The node is silent, and all its leases are over.
pub(super) fn node_fails(views: &Views, seen: &mut Seen, next: &mut Position, name: &str) {
    let lost = NodeSeen {
        end_is_over: true,
        ..NodeSeen::default()
    };
    seen.nodes.insert(name.to_owned(), lost);
    seen.cold = false;
    if seen.owner == name {
        // Orphans contend in the order of their numbers.
        let heirs = views
            .nodes
            .values()
            .filter(|node| seen.is_member(&node.name));
        let heir = heirs.min_by_key(|node| node.number.0);
        seen.owner = heir.map(|node| node.name.clone()).unwrap_or_default();
        next.epoch = next.epoch.next();
    }
}

/// The network fails, for one node or for all. Whoever hears the owner of the quorum disk nowhere else is lost, and an address
/// in that network reaches no client.
pub(super) fn network_fails(
    views: &Views,
    seen: &mut Seen,
    next: &mut Position,
    network: &str,
    only: Option<&str>,
) {
    let Some(network) = views.networks.get(network) else {
        return;
    };
    let is_hit = |node: &str| only.is_none_or(|only| only == node);
    let owner = seen.owner.clone();
    let cut_off = views.nodes.values().filter(|node| {
        let is_one = seen.is_member(&node.name) && node.name != owner;
        let is_between = is_hit(&node.name) || is_hit(&owner);
        let owner = views.nodes.get(&owner);
        is_one && is_between && owner.is_some_and(|owner| !meet(views, owner, node, network))
    });
    let cut_off: Vec<&str> = cut_off.map(|node| node.name.as_str()).collect();
    // An owner that no network leads to gives the disk to a node that one does.
    let gives_way = !cut_off.is_empty()
        && only == Some(owner.as_str())
        && views
            .nodes
            .get(&owner)
            .is_some_and(|node| addresses(node).all(|address| network.prefix.has(address)));
    let cut_off = if gives_way {
        vec![owner.as_str()]
    } else {
        cut_off
    };
    for group in views.groups.values().filter(|group| is_in(group, network)) {
        let why = format!("{} has failed", network.name);
        let report = seen.groups.entry(group.name.clone()).or_default();
        let hit = views.nodes.keys().filter(|node| is_hit(node));
        report
            .unable
            .extend(hit.map(|node| (node.clone(), why.clone())));
        let present = group.assignment.as_ref();
        if let Some(present) = present.filter(|present| is_hit(&present.node)) {
            report.online = None;
            report.failed = Some(FailureSeen {
                assignment: present.at,
                why,
                resource: None,
            });
        }
    }
    for node in cut_off {
        node_fails(views, seen, next, node);
    }
}

/// Has the group an address there?
fn is_in(group: &Group, network: &Network) -> bool {
    let addresses = group.resources.values().filter_map(|one| one.address());
    addresses
        .into_iter()
        .any(|address| network.prefix.has(address))
}

fn addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    let addresses = node.addresses.iter().filter_map(|text| text.parse().ok());
    addresses.map(|address: SocketAddr| address.ip())
}

/// Do these nodes hear each other anywhere but there?
fn meet(views: &Views, one: &Node, other: &Node, failed: &Network) -> bool {
    let networks = |node: &Node| -> Vec<Option<String>> {
        let good = addresses(node)
            .filter(|address| !failed.prefix.has(*address) && views.serves_cluster(*address));
        let name = |address| {
            views
                .network_of(address)
                .map(|network| network.name.clone())
        };
        good.map(name).collect()
    };
    // Networks that nobody has named may be the same.
    let others = networks(other);
    networks(one).iter().any(|network| others.contains(network))
}

/// The quorum disk does not answer. Everything runs on while all nodes hear each other; the groups that would not, each with
/// the reason.
pub(super) fn disk_fails(views: &Views, seen: &Seen) -> BTreeMap<String, String> {
    let mut nodes = views.nodes.values();
    let missing = nodes.find(|node| !seen.is_member(&node.name));
    let why = |group: &Group| {
        if group.is_on_quorum_disk() {
            return Some("waits for the quorum disk, which it is on".to_owned());
        }
        let name = &missing?.name;
        Some(format!(
            "is frozen until the disk responds again: {name} is offline, and may have taken it"
        ))
    };
    let groups = views.groups.values();
    groups
        .filter_map(|group| Some((group.name.clone(), why(group)?)))
        .collect()
}
