//! The progress of a change of the timing profile.

use super::details::{Awaited, ClusterDetails, Condition, ProfileChanging};
use crate::Instant;
use crate::ids::NodeNumber;
use crate::node::{Node, ProfileChanges, ProfilePhase};
use std::collections::BTreeSet;

/// Describes the change that restricts `node`, if there is one.
pub fn profile_change(node: &Node, now: Instant) -> Option<ProfileChanging> {
    let progress = node.profile_progress(now)?;
    let names = |nodes: &[NodeNumber]| {
        let name = |one: &NodeNumber| {
            node.name_of(*one)
                .map_or_else(|| format!("node {}", one.0), str::to_owned)
        };
        Vec::from_iter(nodes.iter().map(name))
    };
    let (stage, nodes, left) = match &progress.phase {
        ProfilePhase::Agreement(nodes) => (Awaited::Agreement, &nodes[..], None),
        ProfilePhase::Eviction => (Awaited::Eviction, &[][..], None),
        ProfilePhase::Restarts(nodes) => (Awaited::Restarts, &nodes[..], None),
        ProfilePhase::Owner => (Awaited::Owner, &[][..], None),
        ProfilePhase::Leases(left) => (Awaited::Leases, &[][..], Some(left)),
        ProfilePhase::OwnLeases(left) => (Awaited::OwnLeases, &[][..], Some(left)),
    };
    let is_unreachable = |one: &NodeNumber| node.peer(*one).is_some_and(|peer| !peer.heard);
    let remaining = node.views().nodes.values().filter(|one| !one.evicted);
    let all = BTreeSet::from_iter(remaining.map(|one| one.number).chain(nodes.iter().copied()));
    let unreachable = Vec::from_iter(all.into_iter().filter(is_unreachable));
    Some(ProfileChanging {
        from: node.views().cluster.profile.clone().unwrap_or_default(),
        to: progress.to.name(),
        stage,
        nodes: names(nodes),
        unreachable: names(&unreachable),
        left_s: left.map(|left| left.as_secs() + 1),
    })
}

/// Returns the change that restricts the whole cluster, and not only a node that took it late.
pub fn open_profile_change(node: &Node, now: Instant) -> Option<ProfileChanging> {
    profile_change(node, now).filter(|one| one.stage != Awaited::OwnLeases)
}

pub(super) fn condition(node: &Node, now: Instant) -> Option<Condition> {
    Some(ClusterDetails::ProfileChanging(open_profile_change(node, now)?).into_condition())
}
