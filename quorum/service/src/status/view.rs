//! Shows the core's verdict and forecasts as documents.

use super::groups::GroupStatus;
use crate::base::journal::time_text;
use crate::disks;
use crate::groups::guests;
use quorum_api::documents::{self, Disk, Fate, Health, HealthState, Hold, Plan, Status};
use quorum_api::extensible::Fields;
use quorum_arbiter::process::threads::lock;
use quorum_core::Instant;
use quorum_core::conditions::Severity;
use quorum_core::membership::Role;
use quorum_core::node::{Node, Now, hold_left};
use quorum_core::placement::{Facts, Votes, WhatIf};
use quorum_core::times::ClusterTimes;
use quorum_core::times::text::whole_ms;
use quorum_core::verdict::{self, Condition, Evidence, NodeVerdict, Onsets, Outlook, Situation};
use quorum_net::seat::Seat;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Receives the status of one group after another.
pub(crate) type GroupSink<'a> = &'a mut dyn FnMut(GroupStatus);

/// The record that the assessments of all threads share.
pub(crate) type SharedOnsets = Arc<Mutex<Onsets>>;

/// What a status needs beyond the node's snapshot.
#[derive(Default)]
pub(super) struct Inputs {
    pub(super) evidence: Evidence,
    /// When this node last proved that it owns the quorum disk.
    pub(super) proof: Option<Instant>,
    pub(super) onsets: SharedOnsets,
}

/// A verdict with its document.
pub(crate) struct Assessment {
    /// All conditions, the worst first.
    pub(crate) conditions: Vec<Condition>,
    pub(crate) situation: Situation,
    /// The status without its list of groups.
    pub(crate) status: Status,
    /// See [`verdict::Verdict::is_at_risk`].
    pub(crate) is_at_risk: Option<bool>,
}

/// Returns the status and the conditions of the whole cluster.
///
/// The groups go to `on_group` instead of into the status. Thousands of their documents take tens
/// of megabytes, and most callers need only a part of each.
pub(super) fn assess(
    node: &Node,
    seat: &Seat,
    now: Now,
    inputs: &Inputs,
    on_group: GroupSink<'_>,
) -> Assessment {
    let (mut status, seen) = (outline(node, seat, now, inputs), node.facts(now.at));
    let mut found = verdict::assess(node, &seen, now, &inputs.evidence, &mut |group| {
        on_group(GroupStatus::new(&seen, group));
    });
    lock(&inputs.onsets).date(&mut found.conditions, now);
    let state = match found.worst {
        None | Some(Severity::Warning) => HealthState::Healthy,
        Some(Severity::Degraded) => HealthState::Degraded,
        Some(Severity::Down) => HealthState::Down,
    };
    status.nodes = node_documents(node, &seen, now, &status, found.nodes);
    status.healthy = state == HealthState::Healthy;
    status.health = Health::new(state, found.summary);
    (status.problems, status.headline) = (found.problems, found.headline);
    Assessment {
        conditions: found.conditions,
        situation: found.situation,
        status,
        is_at_risk: found.is_at_risk,
    }
}

fn node_documents(
    node: &Node,
    seen: &Facts,
    now: Now,
    status: &Status,
    nodes: Vec<NodeVerdict>,
) -> Vec<documents::Node> {
    let avoided = seen.quarantined_nodes(node.replica().database(), now.clock);
    let (views, counts_room) = (node.views(), guests::tracks_capacity(node));
    let documents = nodes.into_iter().filter_map(|one| {
        let settings = views.nodes.get(&one.name)?;
        Some(documents::Node {
            number: one.number.0,
            state: one.state.name().to_owned(),
            owner: status.owner.as_ref() == Some(&one.name),
            leaving: one.is_leaving,
            groups: views
                .groups_on(&one.name)
                .map(|group| group.name.clone())
                .collect(),
            for_ms: one.for_ms,
            addresses: settings.addresses.clone(),
            avoided: avoided.contains(&one.name),
            room: counts_room.then(|| guests::node_capacity_usage(node, seen, settings)),
            name: one.name,
        })
    });
    documents.collect()
}

/// Returns the status without nodes, groups and problems.
fn outline(node: &Node, seat: &Seat, now: Now, inputs: &Inputs) -> Status {
    let (cluster, evidence) = (&node.views().cluster, &inputs.evidence);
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
            proof_age_ms: inputs.proof.map(|at| whole_ms(now.at.saturating_since(at))),
        },
        disks: cluster.disks.as_ref().map(|set| match owner {
            Some(_) => disks::with_damage(disks::disk_set_document(set), &evidence.conditions),
            None => disks::document_without_owner(set, &evidence.votes),
        }),
        nodes: Vec::new(),
        groups: Vec::new(),
        hold: cluster.held_until_ms.map(|until| Hold {
            until: time_text(until),
            left_ms: hold_left(node, now).map_or(0, whole_ms),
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

/// Predicts which node would take over each group, and when.
pub(crate) fn predict_failover(
    node: &Node,
    times: &ClusterTimes,
    now: Now,
    votes: &Votes,
    text: String,
    what: &WhatIf,
) -> Plan {
    let outlook = verdict::forecast(node, times, now, votes, what);
    let is_of_node = matches!(what, WhatIf::NodeFails(_));
    let remarks = Vec::from_iter(rival_remark(&outlook));
    let fates = outlook.fates.into_iter().map(|(fate, after)| Fate {
        after_ms: after.map(whole_ms),
        why: fate.why,
        group: fate.group,
        from: fate.from,
        to: fate.to,
    });
    Plan::from(Fields::<Plan> {
        what: text,
        groups: fates.collect(),
        absorbed: (is_of_node && guests::tracks_capacity(node)).then_some(outlook.is_absorbed),
        fencing: BTreeMap::new(),
        conditions: Vec::new(),
        remarks,
    })
}

/// Says what would be different if another node won the quorum disk.
fn rival_remark(outlook: &Outlook) -> Option<String> {
    const NAMED_MAX: usize = 5;
    let (rival, fates) = outlook.rival.as_ref()?;
    let usual = BTreeMap::from_iter(outlook.fates.iter().map(|(one, _)| (&one.group, &one.to)));
    let differing = fates
        .iter()
        .filter(|one| usual.get(&one.group) != Some(&&one.to));
    let mut effects = Vec::from_iter(differing.map(|one| match &one.to {
        Some(to) => format!("{} goes to {to}", one.group),
        None => format!("{} stays down", one.group),
    }));
    if effects.len() > NAMED_MAX {
        effects.splice(NAMED_MAX.., ["...".to_owned()]);
    }
    let effects = Some(effects.join(", ")).filter(|text| !text.is_empty())?;
    Some(format!(
        "{rival} may win the quorum disk instead. Then {effects}"
    ))
}

#[cfg(test)]
mod tests;
