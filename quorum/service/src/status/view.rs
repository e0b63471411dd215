//! Builds the status and plan documents from a node's state.

use super::groups::{self, GroupStatus};
use super::health::Assessment;
use super::nodes::{self, NodeStatus};
use super::onsets::Onsets;
use super::takeover;
use crate::base::conditions::reported::log_damage::blocks_takeover;
use crate::base::conditions::{ClusterDetails, Condition, NodeDetails};
use crate::base::journal::time_text;
use crate::{disks, probes};
use quorum_api::documents::{Disk, Fate, Health, HealthState, Hold, Plan, Status};
use quorum_api::extensible::Fields;
use quorum_core::Instant;
use quorum_core::conditions::Severity;
use quorum_core::history::Entry;
use quorum_core::membership::Role;
use quorum_core::node::{Node, Now, hold_left};
use quorum_core::placement::{Facts, Votes, WhatIf};
use quorum_core::times::ClusterTimes;
use quorum_net::seat::Seat;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(super) fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Receives the status of one group after another.
pub(crate) type GroupSink<'a> = &'a mut dyn FnMut(GroupStatus);

/// What the parts of the service know beyond the node's snapshot.
#[derive(Default)]
pub(super) struct Evidence {
    pub(super) conditions: Vec<Condition>,
    /// When this node last proved that it owns the quorum disk.
    pub(super) proof: Option<Instant>,
    pub(super) votes: Votes,
    /// The ongoing outage of each group that has one.
    pub(super) outages: BTreeMap<String, Entry>,
    /// The members whose list of faults has not arrived.
    pub(super) unreported: Vec<String>,
    pub(super) onsets: Onsets,
}

/// Returns the status and the conditions of the whole cluster.
///
/// The groups go to `on_group` instead of into the status. Thousands of their documents take tens
/// of megabytes, and most callers need only a part of each.
pub(super) fn assess(
    node: &Node,
    seat: &Seat,
    now: Now,
    evidence: &Evidence,
    on_group: GroupSink<'_>,
) -> Assessment {
    let status = outline(node, seat, now, evidence);
    let (views, seen, votes) = (node.views(), node.facts(now.at), &evidence.votes);
    let nodes = nodes::all(
        node,
        &seen,
        now,
        status.owner.as_deref(),
        &evidence.conditions,
    );
    let has_owner = status.owner.is_some();

    let mut found = common_conditions(node, &seen, &status, &nodes, now, evidence);

    // Show no failover target if the node's failure would cause a loss of quorum.
    let is_stuck = !has_owner || evidence.conditions.iter().any(blocks_takeover);
    let is_vital = |name: &&str| is_stuck || votes.quorum_loss_without(name).is_some();
    let names = nodes.iter().map(|one| one.document.name.as_str());
    let vital = BTreeSet::from_iter(names.filter(is_vital));
    let mut serving = BTreeMap::new();
    for (settings, mut group) in groups::all(node, &seen, now) {
        if group.document.wanted {
            let outage = evidence.outages.get(&settings.name);
            found.extend(group.running_condition(views, settings, outage));
            found.extend(group.takeover_condition(&nodes, settings));
        }
        if let Some(parent) = settings.parent().filter(|_| group.is_serving) {
            *serving.entry(parent).or_default() += 1;
        }
        if settings.node().is_some_and(|on| vital.contains(on)) {
            group.document.next = None;
        }
        on_group(group);
    }
    super::onsets::skip_failed_starts(&mut found, node.replica().database());
    super::instances::assess_parents(node, now, &serving, &mut found);
    found.extend(views.broken.iter().map(|value| {
        let (key, why) = (value.key.clone(), value.why.clone());
        ClusterDetails::InvalidValue { key, why }.into_condition()
    }));
    if !found.iter().any(Condition::is_problem) {
        found.extend(takeover::unproven(node, now, evidence));
    }
    evidence.onsets.date(&mut found, now);
    takeover::mark_pending(&mut found, now);
    Assessment::new(status, nodes, found, votes)
}

/// Returns the problems of [`assess`], except those that need the status of every group.
pub(super) fn common_problems(
    node: &Node,
    seat: &Seat,
    now: Now,
    evidence: &Evidence,
) -> Vec<Condition> {
    let (status, seen) = (outline(node, seat, now, evidence), node.facts(now.at));
    let nodes = nodes::all(
        node,
        &seen,
        now,
        status.owner.as_deref(),
        &evidence.conditions,
    );
    let mut found = common_conditions(node, &seen, &status, &nodes, now, evidence);
    found.retain(Condition::is_problem);
    found.sort_by_key(|one| std::cmp::Reverse(one.severity));
    evidence.onsets.date_part(&mut found, now);
    found
}

fn common_conditions(
    node: &Node,
    seen: &Facts,
    status: &Status,
    nodes: &[NodeStatus],
    now: Now,
    evidence: &Evidence,
) -> Vec<Condition> {
    let (votes, has_owner) = (&evidence.votes, status.owner.is_some());
    let mut found = Vec::from_iter(crate::membership::profile::condition(node, now.at));
    found.extend(lost_quorum(node, votes).filter(|_| !has_owner));
    found.extend_from_slice(&evidence.conditions);
    found.extend(own_membership(node, status, now, &evidence.conditions));
    found.extend(machine_conditions(
        node,
        status,
        nodes,
        now,
        &evidence.conditions,
    ));
    found.extend(part_conditions(node, seen, now, votes, has_owner));
    found
}

/// Returns the status without nodes, groups and problems.
fn outline(node: &Node, seat: &Seat, now: Now, evidence: &Evidence) -> Status {
    let cluster = &node.views().cluster;
    let (role, owner) = match node.role(now.at) {
        Role::Owner { .. } => ("owner", node.name_of(seat.number())),
        Role::Member { owner } => ("member", node.name_of(owner)),
        Role::Orphan => ("orphan", None),
        Role::Seeking => ("seeking", None),
    };
    Status::from(Fields::<Status> {
        cluster: seat.name.clone(),
        healthy: false,
        problems: Vec::new(),
        seen_by: node.name_of(seat.number()).unwrap_or_default().to_owned(),
        position: node.replica().position().to_string(),
        owner: owner.map(str::to_owned),
        role: role.to_owned(),
        disk: Disk {
            name: seat.disk.clone(),
            wwid: disks::wwid_of(seat, cluster),
            proof_age_ms: evidence.proof.map(|at| ms(now.at.saturating_since(at))),
        },
        disks: cluster.disks.as_ref().map(|set| match owner {
            Some(_) => disks::with_damage(disks::disk_set_document(set), &evidence.conditions),
            None => disks::document_without_owner(set, &evidence.votes),
        }),
        nodes: Vec::new(),
        groups: Vec::new(),
        hold: cluster.held_until_ms.map(|until| Hold {
            until: time_text(until),
            left_ms: hold_left(node, now).map_or(0, ms),
        }),
        health: Health::new(HealthState::Down, Vec::new()),
        fencing: BTreeMap::new(),
        roll: None,
        parents: BTreeMap::new(),
        conditions: Vec::new(),
        headline: None,
        profile: None,
        group_facts: BTreeMap::new(),
    })
}

/// Explains the lack of an owner, if a lack of votes can be its cause.
fn lost_quorum(node: &Node, votes: &Votes) -> Option<Condition> {
    let details = match votes.current_quorum_loss() {
        _ if node.has_left() => return None,
        Some(loss) => ClusterDetails::QuorumLost {
            why: loss.to_string(),
            lost: loss.lost,
        },
        None if node.views().cluster.disks.is_some() => ClusterDetails::NoMajority,
        None => return None,
    };
    Some(details.into_condition())
}

/// Returns a condition unless this node is a member that has caught up.
fn own_membership(
    node: &Node,
    status: &Status,
    now: Now,
    known: &[Condition],
) -> Option<Condition> {
    if node.has_left() {
        let cluster = status.cluster.clone();
        return Some(NodeDetails::HasLeft { cluster }.about(&status.seen_by));
    }
    if status.owner.is_some() {
        let is_behind = node.lease().acts_until == Instant::ZERO;
        return is_behind.then(|| NodeDetails::Behind.about(&status.seen_by));
    }
    let groups_continue = node.lease().runs(now.at);
    let mut own = known
        .iter()
        .filter(|one| one.subject.name() == status.seen_by);
    let defender = own.find_map(Condition::defender).map(str::to_owned);
    let condition = ClusterDetails::NoOwner {
        groups_continue,
        defender,
    }
    .into_condition();
    Some(if groups_continue {
        condition.at_most(Severity::Degraded)
    } else {
        condition
    })
}

/// Returns a condition for each quorum disk and node that is missing.
fn machine_conditions(
    node: &Node,
    status: &Status,
    nodes: &[NodeStatus],
    now: Now,
    known: &[Condition],
) -> Vec<Condition> {
    let set = node
        .views()
        .cluster
        .disks
        .iter()
        .filter(|_| status.owner.is_some());
    let mut found = Vec::from_iter(set.flat_map(|set| disks::unresponsive_disks(set, known)));
    // A node that has had no link since boot has a more specific condition.
    if node.is_isolated() && !node.waits_for_link() && nodes.len() > 1 {
        found.push(NodeDetails::Isolated.about(&status.seen_by));
    }
    // So has a node that a recovery went without.
    let is_new = |one: &Condition| {
        let mut known = known.iter();
        !known.any(|other| other.kind == one.kind && other.subject == one.subject)
    };
    found.extend(nodes::offline(node, nodes, now).filter(is_new));
    found.extend(nodes::lagging(node, now));
    found
}

/// Returns the conditions that the parts derive from the database and the nodes' reports.
fn part_conditions(
    node: &Node,
    seen: &Facts,
    now: Now,
    votes: &Votes,
    has_owner: bool,
) -> Vec<Condition> {
    let (views, mut found) = (node.views(), Vec::new());
    found.extend(crate::groups::guests::conditions(node, seen));
    if has_owner {
        found.extend(super::absence::conditions(node, seen, now));
        found.extend(takeover::no_witness(views, votes));
        found.extend(nodes::missing_connections(views, seen, votes));
        found.extend(crate::membership::references::conditions(node, seen));
    }
    found.extend(crate::watchdog::requests::conditions(views));
    found.extend(super::fencing::conditions(views));
    found.extend(probes::state_directory::conditions(seen));
    if let Some(why) = node.replica().database().low_space_warning() {
        found.push(ClusterDetails::DatabaseFull { why }.into_condition());
    }
    found.extend(probes::certificate::conditions(seen));
    found.extend(super::storage::conditions(views, seen));
    found.extend(crate::power::status::conditions(views, seen));
    found.extend(probes::missing_mounts::conditions(seen));
    found.extend(crate::roll::status::condition(views));
    // Without an owner, these may only reflect that this node is cut off.
    found.retain(|one| has_owner || !one.suggests_confirmation());
    found
}

/// Predicts which node would take over each group, and when.
pub(crate) fn predict_failover(
    node: &Node,
    times: &ClusterTimes,
    now: Now,
    votes: &Votes,
    text: String,
    what: &WhatIf,
) -> Plan {
    let seen = node.facts(now.at);
    let delay = seen.takeover_delay(node.views(), what).unwrap_or_default();
    let failover_ms = |group: &str| {
        let group = node.views().groups.get(group);
        ms(super::fencing::failover_time(times, node.views(), group) + delay)
    };
    let forecast = seen.forecast(votes, node.replica().database(), now.clock, what);
    let is_bound = |name: &str| {
        node.views()
            .groups
            .get(name)
            .is_some_and(|one| one.bound_node().is_some())
    };
    let is_absorbed = forecast
        .fates
        .iter()
        .all(|fate| fate.to.is_some() || is_bound(&fate.group));
    let is_of_node = matches!(what, WhatIf::NodeFails(_));
    let fates = forecast.fates.into_iter().map(|fate| Fate {
        after_ms: (fate.is_lost && fate.to.is_some()).then(|| failover_ms(&fate.group)),
        // The planner's reason would call the node offline, although that is only supposed.
        why: match &fate.from {
            Some(home) if fate.is_lost && is_bound(&fate.group) => {
                Some(format!("runs only on {home}"))
            }
            _ => fate.why,
        },
        group: fate.group,
        from: fate.from,
        to: fate.to,
    });
    Plan::from(Fields::<Plan> {
        what: text,
        groups: fates.collect(),
        absorbed: (is_of_node && crate::groups::guests::tracks_capacity(node))
            .then_some(is_absorbed),
        fencing: BTreeMap::new(),
        conditions: Vec::new(),
        remarks: Vec::new(),
    })
}

#[cfg(test)]
mod tests;
