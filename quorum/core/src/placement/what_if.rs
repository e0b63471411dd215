//! Applies a hypothetical failure of a node, a network or the quorum disk to the observed state
//! before the planner runs.

use super::fencing::assume_fenced;
use super::split::Split;
use super::{Facts, NoQuorum, NodeFacts, ObservedFailure, Votes, WhatIf, can_own};
use crate::database::Database;
use crate::ids::Position;
use crate::membership::CONTENDERS_MAX;
use crate::views::{Group, Network, Node, Subset, Views};
use std::collections::BTreeMap;
use std::time::Duration;

impl Facts {
    /// Returns how much longer failovers would take because the next owner is marked absent.
    #[must_use]
    pub fn takeover_delay(&self, views: &Views, what: &WhatIf) -> Option<Duration> {
        let failed = what.failed_nodes(views);
        if !failed.contains(&self.owner) {
            return None;
        }
        let nodes = views.nodes.values().filter(|node| node.has_disk);
        nodes
            .filter(|node| self.is_member(&node.name) && !failed.contains(&node.name))
            .min_by_key(|node| {
                (
                    !can_own(views, self, &node.name),
                    node.absence.is_some(),
                    node.number,
                )
            })?
            .takeover_delay()
    }

    /// Returns the node that may win the quorum disk instead of the successor that a forecast
    /// assumes, if `failed` has the owner and a group must follow the disk. Two survivors contend
    /// at a time.
    pub(crate) fn rival_successor(&self, views: &Views, failed: &[String]) -> Option<String> {
        views.groups_in(Subset::OnQuorumDisk).next()?;
        let survives = |node: &&Node| self.is_member(&node.name) && !failed.contains(&node.name);
        let survivors = views.nodes.values().filter(survives);
        let assumed = successor(survivors.clone()).filter(|_| failed.contains(&self.owner))?;
        let mut contenders = Vec::from_iter(survivors.filter(|node| node.has_disk));
        contenders.sort_by_key(|node| node.number);
        let mut first = contenders.into_iter().take(CONTENDERS_MAX);
        let rival =
            first.find(|node| node.name != assumed.name && can_own(views, self, &node.name));
        Some(rival?.name.clone())
    }
}

/// Returns the likely next owner. The survivors contend in the order of their numbers.
fn successor<'a>(survivors: impl Iterator<Item = &'a Node>) -> Option<&'a Node> {
    survivors.min_by_key(|node| (!node.has_disk, node.absence.is_some(), node.number.0))
}

/// Marks the nodes as unreachable, with all their leases expired.
pub(super) fn simulate_node_failure(
    views: &Views,
    seen: &mut Facts,
    next: &mut Position,
    names: &[impl AsRef<str>],
) {
    for name in names {
        mark_lost(views, seen, next, name.as_ref());
    }
    // Whether a node can be switched off depends on which nodes survive.
    for name in names {
        assume_fenced(views, seen, name.as_ref());
    }
}

fn mark_lost(views: &Views, seen: &mut Facts, next: &mut Position, name: &str) {
    let lost = NodeFacts {
        end_is_over: true,
        ..NodeFacts::default()
    };
    seen.nodes.insert(name.to_owned(), lost);
    seen.cold = false;
    if seen.owner == name {
        let survivors = views
            .nodes
            .values()
            .filter(|node| seen.is_member(&node.name));
        seen.owner = successor(survivors)
            .map(|node| node.name.clone())
            .unwrap_or_default();
        next.epoch = next.epoch.next();
    }
}

/// Simulates a network failure for one node or for all. Nodes that the owner can no longer reach
/// are marked as lost.
///
/// # Errors
/// If a node is missing and no side has a quorum.
pub(super) fn simulate_network_failure(
    (database, votes): (&Database, &Votes),
    seen: &mut Facts,
    next: &mut Position,
    network: &str,
    only: Option<&str>,
) -> Result<(), NoQuorum> {
    let views = database.views();
    let Some(network) = views.networks.get(network) else {
        return Ok(());
    };
    mark_failed(views, seen, network, only, |group| {
        has_address_in(group, network)
    });
    super::reach::simulate_loss(views, seen, &network.name, only);
    let split = Split {
        database,
        seen,
        network,
        only,
    };
    let owners = split.owner_candidates();
    let with_quorum = owners
        .iter()
        .find(|one| votes.missing_quorum_after(&split, one).is_none());
    let Some(owner) = with_quorum.or(owners.first()) else {
        return Ok(());
    };
    let no_quorum = votes.missing_quorum_after(&split, owner);
    let lost = split.members_unreachable_from(owner).into_iter();
    let (owner, lost): (_, Vec<_>) = (
        owner.name.clone(),
        lost.map(|one| one.name.clone()).collect(),
    );
    simulate_node_failure(views, seen, next, &lost);
    seen.owner = owner;
    if no_quorum.is_some() {
        mark_failed(views, seen, network, None, Group::is_on_quorum_disk);
    }
    // While all nodes reach each other, groups keep running without a quorum.
    let is_node_missing = views.nodes.keys().any(|node| !seen.is_member(node));
    no_quorum.filter(|_| is_node_missing).map_or(Ok(()), Err)
}

/// Marks the groups that need this network as failed on the nodes that lose it.
fn mark_failed(
    views: &Views,
    seen: &mut Facts,
    network: &Network,
    only: Option<&str>,
    needs_network: impl Fn(&Group) -> bool,
) {
    let is_affected = |node: &str| only.is_none_or(|only| only == node);
    for group in views.groups.values().filter(|group| needs_network(group)) {
        let why = format!("{} has failed", network.name);
        let report = seen.report_mut(group.name.clone());
        let affected = views.nodes.keys().filter(|node| is_affected(node));
        report
            .unable
            .extend(affected.map(|node| (node.clone(), why.clone())));
        let present = group.assignment.as_ref();
        if let Some(present) = present.filter(|present| is_affected(&present.node)) {
            report.online = None;
            report.failed = Some(ObservedFailure {
                assignment: present.at,
                why,
                resource: None,
            });
        }
    }
}

/// Returns whether the group has an address on `network`.
fn has_address_in(group: &Group, network: &Network) -> bool {
    let addresses = group.resources.values().filter_map(|one| one.address());
    addresses
        .into_iter()
        .any(|address| network.prefix.has(address))
}

/// Returns the groups that would stop running if the quorum disk did not respond, each with the
/// reason. Other groups continue as long as all nodes reach each other.
pub(super) fn groups_stopped_by_disk_loss(views: &Views, seen: &Facts) -> BTreeMap<String, String> {
    let missing = views
        .nodes
        .values()
        .filter(|node| !seen.is_member(&node.name));
    let missing = missing.min_by_key(|node| node.absence.map(|mark| mark.limit));
    let why = |group: &Group| {
        if group.is_on_quorum_disk() {
            return Some("is waiting for the quorum disk, which stores its data".to_owned());
        }
        let name = &missing?.name;
        if let Some(mark) = missing?.absence {
            return Some(format!(
                "is frozen after at most {} s without the disk, because {name} is absent",
                mark.limit.as_secs()
            ));
        }
        Some(format!(
            "is frozen until the disk responds again, because {name} is offline and may have \
             taken over the disk"
        ))
    };
    let groups = views.groups.values();
    groups
        .filter_map(|group| Some((group.name.clone(), why(group)?)))
        .collect()
}
