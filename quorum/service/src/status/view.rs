//! Builds the status and plan documents from a node's state.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other group state counts as waiting"
)]

use super::health::{Assessment, Kind, Problem};
use super::instances::ServingCounts;
use crate::base::journal::time_text;
use quorum_api::documents::{
    Disk, Fate, Group, Hold, Node as NodeDocument, Plan, Resource, Status,
};
use quorum_core::Instant;
use quorum_core::health_check::WAITING_PREFIX;
use quorum_core::membership::Role;
use quorum_core::node::{Node, Now};
use quorum_core::placement::{self, Gap, ObservedNode, Seen, State, Votes, WhatIf};
use quorum_core::resource;
use quorum_core::times::ClusterTimes;
use quorum_net::seat::Seat;
use quorum_resources::kinds::handed_on::detect_from_settings;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

pub(super) fn ms(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// The problem reported by a machine that is cut off from all networks.
const NO_NETWORK_PROBLEM: &str = "no network leads to this machine, so it cannot reach the other nodes: check its \
    cables and its switch";

/// Receives the status of one group after another.
pub(crate) type GroupSink<'a> = &'a mut dyn FnMut(Group);

/// Returns the status of the whole cluster. `troubles` are the problems that the caller has found,
/// such as those of the quorum disk.
///
/// The groups go to `on_group` instead of into the status. Thousands of their documents take tens
/// of megabytes, and most callers need only a part of each.
pub(crate) fn status(
    node: &Node,
    seat: &Seat,
    now: Now,
    proof: Option<Instant>,
    votes: &Votes,
    troubles: Vec<Problem>,
    on_group: GroupSink<'_>,
) -> Assessment {
    let role = node.role(now.at);
    let owner = match role {
        Role::Owner { .. } => Some(seat.number()),
        Role::Member { owner } => Some(owner),
        Role::Orphan | Role::Seeking => None,
    };
    let owner = owner
        .and_then(|owner| node.name_of(owner))
        .map(str::to_owned);
    let seen = node.seen(now.at);
    let nodes = nodes(node, &seen, now, owner.as_deref());
    let mut problems = troubles;
    if node.has_left() {
        let text = format!(
            "this machine has left {}, and shows the last known state",
            seat.name
        );
        problems.push(Kind::HasLeft.with(text));
    } else if owner.is_none() {
        let groups_continue = node.lease().runs(now.at);
        let continues = if groups_continue {
            "; running groups continue"
        } else {
            ""
        };
        let has_set = node.views().cluster.disks.is_some();
        let unheld = || "no quorum: no node holds a majority of the quorum disks".to_owned();
        let lack = votes.current_quorum_loss().map(|lack| lack.to_string());
        let lack = lack.or_else(|| has_set.then(unheld));
        problems.splice(0..0, lack.map(|text| Kind::NoQuorum.with(text)));
        let text = format!("nobody owns the quorum disk{continues}");
        problems.push(Kind::NoOwner { groups_continue }.with(text));
    } else if node.lease().acts_until == Instant::ZERO {
        problems.push(Kind::Other.with(Status::BEHIND));
    }
    let set = node.views().cluster.disks.as_ref();
    let current = set.filter(|_| owner.is_some());
    problems.extend(current.into_iter().flat_map(crate::disks::problems));
    let disks = match current {
        Some(set) => Some(crate::disks::disk_set_document(set)),
        None => set.map(|set| crate::disks::document_without_owner(set, votes)),
    };
    // A node that has had no link since boot reports a more specific problem.
    if node.is_isolated() && !node.waits_for_link() && nodes.len() > 1 {
        problems.push(Kind::Isolated.with(NO_NETWORK_PROBLEM));
    }
    // A leaving node is not a problem, because its absence is intended.
    let is_missed = |one: &&NodeDocument| one.state == "offline" && !one.leaving;
    for one in nodes.iter().filter(is_missed) {
        problems.push(Kind::OnNode(one.name.clone()).with(format!("{} is offline", one.name)));
    }
    let mut others: Vec<String> = lagging_member_problems(node, now).collect();
    others.extend(node.views().premature_launch_parameters());
    others.extend(crate::groups::guests::problems(node, &seen));
    if owner.is_some() {
        others.extend(super::absence::problems(node, &seen, now));
        others.extend(reachability_problems(node.views(), &seen, votes));
        others.extend(crate::membership::references::problems(node, &seen));
    }
    others.extend(crate::watchdog::requests::problems(node.views()));
    others.extend(super::fencing::problems(node.views()));
    others.extend(crate::probes::state_directory::problems(&seen));
    others.extend(node.copy().database().low_space_warning());
    others.extend(crate::probes::certificate::problems(&seen));
    others.extend(crate::groups::unfenced::problems(&seen));
    others.extend(resource::internal::problems(node.views(), |name| {
        seen.is_member(name)
    }));
    problems.extend(others.into_iter().map(|text| Kind::Other.with(text)));
    problems.extend(crate::power::status::problems(node.views(), &seen));
    problems.extend(crate::probes::missing_mounts::problems(&seen));
    problems.extend(crate::roll::status::problem(node.views()));
    // Show no failover target if the node's failure would cause a loss of quorum. Either the cause
    // is already listed as a problem, or this is a two-node cluster without a witness.
    let is_vital = |name: &&String| owner.is_none() || votes.quorum_loss_without(name).is_some();
    let vital: BTreeSet<&String> = nodes.iter().map(|one| &one.name).filter(is_vital).collect();
    let mut serving = ServingCounts::default();
    for mut group in groups(node, &seen, now) {
        if group.wanted {
            problems.extend(group_problem(node, &nodes, &group));
        }
        serving.add(node.views(), &group);
        if group.node.as_ref().is_some_and(|on| vital.contains(on)) {
            group.next = None;
        }
        on_group(group);
    }
    super::instances::reassess(node, now, &serving, &mut problems);
    let broken = node.views().broken.iter();
    problems.extend(broken.map(|value| Kind::Other.with(value.to_string())));
    let status = Status {
        cluster: seat.name.clone(),
        healthy: problems.is_empty(),
        problems: problems.iter().map(|one| one.text.clone()).collect(),
        seen_by: node.name_of(seat.number()).unwrap_or_default().to_owned(),
        position: node.copy().position().to_string(),
        owner,
        role: match role {
            Role::Owner { .. } => "owner",
            Role::Member { .. } => "member",
            Role::Orphan => "orphan",
            Role::Seeking => "seeking",
        }
        .to_owned(),
        disk: Disk {
            name: seat.disk.clone(),
            wwid: crate::disks::wwid_of(seat, &node.views().cluster),
            proof_age_ms: proof.map(|proof| ms(now.at.saturating_since(proof))),
        },
        disks,
        nodes,
        groups: Vec::new(),
        hold: node.views().cluster.held_until_ms.map(|until| Hold {
            until: time_text(until),
            left_ms: until.saturating_sub(now.clock.wall_ms),
        }),
    };
    Assessment::new(status, &problems, votes)
}

/// Returns the problem of a group that should run, if it has one.
fn group_problem(node: &Node, nodes: &[NodeDocument], group: &Group) -> Option<Problem> {
    let name = &group.name;
    let settings = node.views().groups.get(name)?;
    let only = &settings.only;
    let mut resources = group.resources.values();
    let fails_check = resources.any(|one| one.check_failure().is_some());
    let kind = match group.state.as_str() {
        "online" if has_lost_all_services(settings, group) => Kind::GroupDown(name.clone()),
        "online" if fails_check || settings.are_main_resources_stopped() => Kind::Other,
        // A group that is restricted to one node is meant to have no failover target.
        "online" if group.next.is_none() && nodes.len() > 1 && only.len() != 1 => {
            let lacks_node = nodes.iter().any(|one| {
                (one.state != "online" || one.leaving)
                    && group.node.as_ref() != Some(&one.name)
                    && (only.is_empty() || only.contains(&one.name))
            });
            let group = name.clone();
            let kind = Kind::NoTarget { group, lacks_node };
            return Some(kind.with(format!("{name} has nowhere to go")));
        }
        "online" if describe_job_failure(&group.resources).is_some() => Kind::Other,
        "online" => first_failed_resource(&group.resources).map(|_| Kind::Other)?,
        _ if node.views().cluster.stopped => Kind::ClusterStopped,
        _ => Kind::GroupDown(name.clone()),
    };
    Some(kind.with(format!("{name} {}", group.why)))
}

/// Returns whether a failure has left a group without any of its main resources.
pub(super) fn has_lost_all_services(settings: &quorum_core::views::Group, group: &Group) -> bool {
    let mut main = settings
        .main_resources()
        .filter_map(|one| group.resources.get(&one.name));
    first_failed_resource(&group.resources).is_some() && main.all(|one| one.state != "online")
}

/// Returns a problem for each member that is not receiving database changes.
fn lagging_member_problems(node: &Node, now: Now) -> impl Iterator<Item = String> {
    node.lagging(now.at).filter_map(|number| {
        let mut nodes = node.views().nodes.values();
        let one = nodes.find(|one| one.number == number)?;
        let heartbeats: SocketAddr = one.addresses.first()?.parse().ok()?;
        Some(format!(
            "{} is not receiving changes, so it cannot be assigned new groups: check the MTU, \
             and that UDP port {} is open between that node and the owner",
            one.name,
            heartbeats.port().saturating_add(1)
        ))
    })
}

/// Returns a problem for each working quorum disk or member that some member cannot reach.
fn reachability_problems(
    views: &quorum_core::views::Views,
    seen: &Seen,
    votes: &Votes,
) -> Vec<String> {
    // How long other members may keep reporting a member as unreachable after it has come back.
    const SETTLE_TIME: Duration = Duration::from_secs(5);
    // A large cluster has thousands of connections, which one firewall rule can block.
    const LISTED_MAX: usize = 20;
    let is_settled = |node: &ObservedNode| node.member && node.up_for >= SETTLE_TIME;
    let mut problems = Vec::new();
    for (name, node) in seen.nodes.iter().filter(|(_, node)| node.member) {
        problems.extend(node.gaps().filter_map(|(gap, why)| {
            let what = match gap {
                Gap::Disk(_) if !views.uses_disk(name) => return None,
                Gap::Disk(wwid) => format!("the quorum disk {}", votes.name_if_responding(&wwid)?),
                Gap::Node(other) if seen.nodes.get(&other).is_some_and(is_settled) => other,
                _ => return None,
            };
            Some(format!(
                "{name} cannot reach {what}, which a failover may need: {why}"
            ))
        }));
    }
    if problems.len() > LISTED_MAX + 1 {
        let more = problems.drain(LISTED_MAX..).count();
        problems.push(format!(
            "{more} more connections that a failover may need are missing"
        ));
    }
    problems
}

fn nodes(node: &Node, seen: &Seen, now: Now, owner: Option<&str>) -> Vec<NodeDocument> {
    let avoided = placement::quarantined_nodes(node.copy().database(), seen, now.clock);
    let counts_room = crate::groups::guests::tracks_capacity(node);
    let lagging: Vec<_> = node.lagging(now.at).collect();
    let mut nodes: Vec<NodeDocument> = Vec::new();
    for one in node.views().nodes.values().filter(|one| !one.evicted) {
        let there = node.views().groups_on(&one.name);
        let how = seen.nodes.get(&one.name);
        // Do not show a node as offline if its lease expired only because it receives no database
        // changes. The operator needs to open a port, not to start the node.
        let is_up = how.is_some_and(|how| how.member) || lagging.contains(&one.number);
        let state = match (is_up, one.paused) {
            (true, true) => "paused",
            (true, false) => "online",
            _ if node.is_isolated() => "unknown",
            _ => "offline",
        };
        nodes.push(NodeDocument {
            name: one.name.clone(),
            number: one.number.0,
            state: state.to_owned(),
            owner: owner == Some(one.name.as_str()),
            leaving: one.leaving,
            groups: there.map(|group| group.name.clone()).collect(),
            for_ms: how.map_or(0, |how| ms(how.up_for)),
            addresses: one.addresses.clone(),
            avoided: avoided.contains(&one.name),
            room: counts_room.then(|| crate::groups::guests::node_capacity_usage(node, seen, one)),
        });
    }
    nodes.sort_by_key(|one| one.number);
    nodes
}

/// Returns the status of all groups.
fn groups<'a>(node: &'a Node, seen: &'a Seen, now: Now) -> impl Iterator<Item = Group> {
    let database = node.copy().database();
    let mut failovers = placement::failovers(database, seen, now.clock);
    let absence_wait = super::absence::wait_text(node, now);
    placement::states_and_obstacles(database, seen, now.clock).map(
        move |(group, planned, obstacles)| {
            let failover = failovers.remove(&group.name).unwrap_or_default();
            let mut resources = resources(node, group);
            crate::groups::guests::add_warnings(seen, group, &mut resources);
            let (mut state, mut why) = describe_state(&planned, &resources);
            if let Some(on) = group.node().filter(|_| is_frozen(node, group)) {
                why = format!("is frozen on {on} until that node regains quorum");
                state = "waiting";
                let run = resources.values_mut().filter(|one| one.state == "online");
                run.for_each(|one| one.state = state.to_owned());
            }
            if state == "online" {
                why.extend(crate::groups::guests::migration_status(node, group));
                let stopped = group.resources.values().find(|one| !one.wanted);
                if let Some(one) = stopped.filter(|_| group.are_main_resources_stopped()) {
                    why = format!("{why}, but {} is {}", one.name, Resource::STOPPED);
                }
                if !failover.displaces.is_empty() {
                    why = format!("{why}{}{}", Group::DISPLACES, failover.displaces.join(", "));
                }
            }
            if let Some(wait) = &absence_wait
                && matches!(
                    planned,
                    State::LeaseRuns(_) | State::Due(_) | State::Starting(_)
                )
            {
                why = format!("{why}; {wait}");
            }
            let held_up = latest_group_report(node, group).and_then(|report| report.why.as_ref());
            if let Some(by) = held_up.filter(|_| state == "stopping") {
                why = format!("{why}: {by}");
            }
            let is_drained = node.views().is_drained(group) && state != "online";
            if is_drained && state == "waiting" {
                state = "stopped";
            }
            Group {
                name: group.name.clone(),
                state: state.to_owned(),
                node: group.node().map(str::to_owned),
                wanted: group.wanted && !is_drained,
                held: group.held,
                why,
                next: failover.to,
                obstacles: obstacles
                    .into_iter()
                    .map(|(node, why)| (node, why.to_string()))
                    .collect(),
                resources,
            }
        },
    )
}

/// Returns a group's state as one word.
pub(crate) const fn state_name(state: &State) -> &'static str {
    match state {
        State::Online(_) => "online",
        State::Starting(_) => "starting",
        State::Stopping(_) => "stopping",
        State::Stopped => "stopped",
        State::Failed(_) => "failed",
        _ => "waiting",
    }
}

/// Returns a group's state as one word and as a phrase. A group with a tolerated failure stays
/// online as long as other resources run.
fn describe_state(state: &State, resources: &BTreeMap<String, Resource>) -> (&'static str, String) {
    let runs = resources.values().any(|one| one.state == "online");
    match (state, describe_first_fault(resources)) {
        (State::Online(on), Some(fault)) if runs => {
            ("online", format!("is online on {on}, but {fault}"))
        }
        (State::Online(on), Some(fault)) => ("failed", format!("has failed on {on}: {fault}")),
        (State::Starting(_), _) => {
            let awaited = resources.iter().find_map(|(name, one)| {
                let why = one
                    .why
                    .as_ref()
                    .filter(|why| why.starts_with(WAITING_PREFIX))?;
                Some(format!("; {name} is {why}"))
            });
            (
                state_name(state),
                format!("{state}{}", awaited.unwrap_or_default()),
            )
        }
        (state, _) => (state_name(state), state.to_string()),
    }
}

/// Describes the first failed resource of a group, or else the first failing health check or job.
fn describe_first_fault(resources: &BTreeMap<String, Resource>) -> Option<String> {
    let Some((name, one)) = first_failed_resource(resources) else {
        return resources
            .iter()
            .find_map(|(name, one)| {
                Some(format!(
                    "the health check of {name} is failing: {}",
                    one.check_failure()?
                ))
            })
            .or_else(|| describe_job_failure(resources));
    };
    let why = one.why.as_deref().unwrap_or("the reason is unknown");
    Some(format!(
        "{name} has {}: {why}",
        if one.state == "failed" {
            "failed"
        } else {
            "not stopped completely"
        }
    ))
}

fn describe_job_failure(resources: &BTreeMap<String, Resource>) -> Option<String> {
    resources.iter().find_map(|(name, one)| {
        Some(format!(
            "the timer {name} is failing: {}",
            one.job_failure()?
        ))
    })
}

fn first_failed_resource(resources: &BTreeMap<String, Resource>) -> Option<(&String, &Resource)> {
    let mut resources = resources.iter();
    resources.find(|(_, one)| has_failed(one))
}

pub(super) fn has_failed(resource: &Resource) -> bool {
    ["failed", "left over"].contains(&resource.state.as_str())
}

/// Returns the name and the fault of a failed resource in a group that counts as online.
pub(crate) fn online_group_fault(
    node: &Node,
    group: &quorum_core::views::Group,
) -> Option<(String, String)> {
    let resources = resources(node, group);
    let name = first_failed_resource(&resources)?.0.clone();
    Some((name, describe_first_fault(&resources)?))
}

/// Returns whether any resource of the group is starting.
pub(crate) fn is_starting(node: &Node, group: &quorum_core::views::Group) -> bool {
    let resources = resources(node, group);
    resources.values().any(|one| one.state == "starting")
}

/// Returns the latest report about this group from the group's assigned node.
fn latest_group_report<'a>(
    node: &'a Node,
    group: &quorum_core::views::Group,
) -> Option<&'a resource::Report> {
    let on = node.views().nodes.get(group.node()?)?;
    node.states().get(&on.number)?.groups.get(&group.name)
}

fn is_frozen(node: &Node, group: &quorum_core::views::Group) -> bool {
    let stage = latest_group_report(node, group).map(|report| report.stage);
    stage == Some(resource::GroupStage::Frozen)
}

fn resources(node: &Node, group: &quorum_core::views::Group) -> BTreeMap<String, Resource> {
    let report = latest_group_report(node, group);
    let state_of = |name: &String| report.and_then(|report| report.resources.get(name));
    let waits = |resource: &quorum_core::views::Resource| {
        let missing = |need: &&String| state_of(need) != Some(&resource::State::Online);
        let missing: Vec<&str> = resource
            .needs
            .iter()
            .filter(missing)
            .map(String::as_str)
            .collect();
        (!missing.is_empty()).then(|| format!("waiting for {}", missing.join(", ")))
    };
    let one = |resource: &quorum_core::views::Resource| {
        let (state, why) = match state_of(&resource.name) {
            None | Some(resource::State::Offline) => (
                "offline",
                (!resource.wanted).then(|| Resource::STOPPED.to_owned()),
            ),
            Some(resource::State::Waiting) => ("waiting", waits(resource)),
            Some(resource::State::Starting) => ("starting", None),
            Some(resource::State::Online) => ("online", None),
            Some(resource::State::Stopping) => ("stopping", None),
            Some(resource::State::Failed(why)) => ("failed", Some(why.clone())),
            Some(resource::State::Leftover(what)) => ("left over", Some(what.clone())),
        };
        let message = report.and_then(|report| report.said.get(&resource.name));
        let warning = || {
            let may_warn = state == "online" && !group.fences_external_work(resource);
            may_warn
                .then(|| detect_from_settings(&resource.kind, &resource.parameters))?
                .map(|it| it.to_string())
        };
        Resource {
            kind: resource.kind.clone(),
            state: state.to_owned(),
            why: why.or_else(|| message.cloned()).or_else(warning),
            parameters: resource.parameters.clone(),
        }
    };
    let resources = group.resources.values();
    resources
        .map(|resource| (resource.name.clone(), one(resource)))
        .collect()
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
    let seen = node.seen(now.at);
    let delay = what.takeover_delay(node.views(), &seen).unwrap_or_default();
    let failover_ms = |group: &str| {
        let wait = node
            .views()
            .groups
            .get(group)
            .and_then(|group| group.fencing_wait);
        ms(super::fencing::failover_time(times, wait) + delay)
    };
    let forecast = votes.forecast(node.copy().database(), &seen, now.clock, what);
    let is_bound = |name| {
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
        group: fate.group,
        from: fate.from,
        to: fate.to,
        why: fate.why,
    });
    Plan {
        what: text,
        groups: fates.collect(),
        absorbed: (is_of_node && crate::groups::guests::tracks_capacity(node))
            .then_some(is_absorbed),
    }
}

#[cfg(test)]
mod tests;
