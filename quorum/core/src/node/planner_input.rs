//! Builds the planner's input from the membership and the nodes' reports.

use super::migration_endpoints::extract_verdicts;
use super::report::NodeReport;
use super::state::States;
use crate::Instant;
use crate::guest::Notice;
use crate::ids::NodeNumber;
use crate::membership::{Membership, Role};
use crate::placement::{Facts, Gap, NodeFacts, ObservedFailure, ObservedGroup};
use crate::resource::{CLEANING_UP, GroupReport, GroupStage};
use crate::times::ClusterTimes;
use crate::views::Views;
use quorum_protocol::times::min_local_span;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The planner's input about this node.
pub(super) struct LocalNode {
    pub(super) me: NodeNumber,
    pub(super) since: Instant,
    pub(super) times: ClusterTimes,
    /// The whole cluster has just started.
    pub(super) cold: bool,
}

/// The sources of the planner's input about other nodes.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) views: &'a Views,
    pub(super) membership: &'a Membership,
    pub(super) states: &'a States,
}

/// Builds the planner's input for all groups, or for those in `only`.
pub(super) fn build_planner_input<'a>(
    now: Instant,
    myself: &LocalNode,
    known: &Sources<'a>,
    only: Option<&'a BTreeSet<String>>,
) -> Facts {
    let LocalNode {
        me,
        since,
        times,
        cold,
    } = *myself;
    let Sources {
        views,
        membership,
        states,
    } = *known;
    let names: BTreeMap<NodeNumber, &String> = views
        .nodes
        .iter()
        .map(|(name, node)| (node.number, name))
        .collect();
    let name_of = |node| names.get(&node).map(|name| (*name).clone());
    let own_name = name_of(me).unwrap_or_default();
    let followed = match membership.role(now) {
        Role::Member { owner } => name_of(owner),
        Role::Owner { .. } | Role::Orphan | Role::Seeking => None,
    };
    let mut seen = Facts {
        owner: followed.unwrap_or_else(|| own_name.clone()),
        cold,
        ..Facts::default()
    };
    let myself = NodeFacts {
        incarnation: states.all.get(&me).map(|state| state.incarnation),
        member: true,
        up_for: now.saturating_since(since),
        ..NodeFacts::default()
    };
    seen.nodes.insert(own_name, myself);
    let is_not_owner = membership.lease_table().is_none();
    let has_owner = matches!(
        membership.role(now),
        Role::Owner { .. } | Role::Member { .. }
    );
    for other in membership.others() {
        let Some(name) = names.get(&other.node) else {
            continue;
        };
        // A node that has parked keeps its lease, although its heartbeats do not say so.
        let is_logged = || {
            views
                .nodes
                .get(*name)
                .is_some_and(|one| one.incarnation == other.incarnation)
        };
        let waits = other.waits || membership.is_peer_parked(other.node) && is_logged();
        // An unresponsive quorum disk does not stop any node. While there is no owner, count every
        // reachable node as a member, even without a lease.
        let member = other.member || is_not_owner && waits || !has_owner && other.is_there;
        let end = membership
            .lease_table()
            .map(|book| book.run_lease_expiry(other.node));
        let stop_delay = states.stop_delay(&other, &times);
        let mut one = NodeFacts {
            incarnation: other.incarnation.filter(|_| member),
            member,
            up_for: now.saturating_since(other.since),
            end_is_over: end.is_some_and(|end| now >= end + stop_delay),
            ..NodeFacts::default()
        };
        if let Some(book) = membership.lease_table().filter(|_| one.end_is_over) {
            let frozen_at = book.last_grant_expiry(other.node) + stop_delay;
            one.faults.expired_for = Some(min_local_span(&times, now.saturating_since(frozen_at)));
        }
        seen.nodes.insert((*name).clone(), one);
    }
    for (number, state) in &states.all {
        let Some(name) = names.get(number) else {
            continue;
        };
        // Ignore reports from other incarnations of the node.
        let node = seen.nodes.get_mut(*name);
        let Some(node) = node.filter(|node| node.incarnation == Some(state.incarnation)) else {
            continue;
        };
        add_node_facts(node, state);
        // Iterate over the smaller collection, and search the other.
        let few = only.filter(|only| only.len() < state.groups.len());
        let all = || {
            state
                .groups
                .iter()
                .filter(|(group, _)| only.is_none_or(|only| only.contains(*group)))
        };
        let some = |only: &'a BTreeSet<String>| {
            let some = only.iter();
            some.filter_map(|group| Some((group, state.groups.get(group)?)))
        };
        let all = few.is_none().then(all).into_iter().flatten();
        let some = few.map(some).into_iter().flatten();
        for (group, report) in all.chain(some) {
            if let Some(node) = seen.nodes.get_mut(*name) {
                add_group_facts(node, views, group, report);
            }
            let online_for = states.online_for(now, *number, group);
            let is_superseded = is_superseded(views, group, name, report);
            let group = seen.report_mut(group.clone());
            if is_superseded {
                group.unable.insert((*name).clone(), CLEANING_UP.to_owned());
            }
            apply_report(group, name, report, online_for);
        }
        for (endpoint, report) in &state.endpoints {
            let group = endpoint.group();
            if only.is_none_or(|only| only.contains(group)) {
                let steps = &mut seen.report_mut(group.clone()).steps;
                steps.extend(extract_verdicts(group, report, &state.groups));
            }
        }
        // Decisions depend only on the notices of foreign guests, which are added below.
        if only.is_none() {
            for (key, text) in &state.notices {
                seen.add_notice(key.clone(), name, text);
            }
        }
    }
    // A guest that the cluster did not start keeps running after its node's service exits. The
    // node's last report therefore stays valid until the node is known to be lost. Only the owner
    // can determine that a node is lost.
    for (number, group) in &states.foreign {
        let (key, name) = ((group.clone(), Notice::Foreign), names.get(number));
        let text = states.all.get(number).and_then(|one| one.notices.get(&key));
        let name = name.filter(|name| !is_not_owner || seen.is_member(name));
        if let Some((name, text)) = name.zip(text) {
            seen.add_notice(key, name, text);
        }
    }
    seen
}

/// Returns whether `node` still reports a run of a group with unfenced storage that has moved away.
/// The node has to end that run and drain its writes before it can take the group back.
fn is_superseded(views: &Views, group: &str, node: &str, report: &GroupReport) -> bool {
    !matches!(report.stage, GroupStage::Stopped | GroupStage::Unable)
        && views.groups.get(group).is_some_and(|group| {
            let present = group.assignment.as_ref();
            group.fencing_wait.is_some()
                && group.migration_copy_node().is_none()
                && present.is_some_and(|one| one.node != node && one.at > report.assignment)
        })
}

fn add_node_facts(node: &mut NodeFacts, report: &NodeReport) {
    let networks = report.findings.networks.iter();
    let failed = networks.filter_map(|(name, one)| Some((name.clone(), one.fault.clone()?)));
    node.faults.networks = failed.collect();
    node.faults.gaps.clone_from(&report.findings.gaps);
    node.is_https_down = report.findings.is_https_down;
    node.failed_rehearsals
        .clone_from(&report.findings.failed_rehearsals);
    node.slow_changes.clone_from(&report.findings.slow_changes);
    node.move_losses.clone_from(&report.findings.move_losses);
    let agents = report.findings.agents.iter();
    node.strays = agents.flat_map(|one| &one.running).cloned().collect();
    node.size = report.size.unwrap_or_default();
}

fn add_group_facts(node: &mut NodeFacts, views: &Views, group: &str, report: &GroupReport) {
    let settings = views.groups.get(group);
    if settings.is_some_and(|settings| report.is_failing(settings)) {
        node.failing_groups.insert(group.to_owned());
    }
    if settings.is_some_and(|settings| report.has_running_job(settings)) {
        node.groups_with_jobs.insert(group.to_owned());
    }
    if let Some(why) = report.why.as_ref().filter(|_| report.is_gate_closed) {
        node.closed_gates.insert(group.to_owned(), why.clone());
    }
    if report.has_leftovers() {
        let why = "a failed stop has left something behind".to_owned();
        node.faults.gaps.insert(Gap::Remains(group.to_owned()), why);
    }
}

fn apply_report(group: &mut ObservedGroup, node: &str, report: &GroupReport, online_for: Duration) {
    let why = || report.why.clone().unwrap_or_default();
    match report.stage {
        GroupStage::Online if group.online <= Some(report.assignment) => {
            group.online = Some(report.assignment);
            group.online_for = online_for;
            group.failed_resources = report.failed_resources().cloned().collect();
        }
        GroupStage::Stopped => {
            group.stopped = group.stopped.max(Some(report.assignment));
            // The group has stopped, but left something behind.
            if report.why.is_some() {
                group.unable.insert(node.to_owned(), why());
            }
        }
        GroupStage::Failed => {
            group.failed = Some(ObservedFailure {
                assignment: report.assignment,
                why: why(),
                resource: report.failed_resource.clone(),
            });
        }
        GroupStage::Unable => {
            group.unable.insert(node.to_owned(), why());
        }
        GroupStage::Pending => group.pending = group.pending.max(Some(report.assignment)),
        GroupStage::Online | GroupStage::Stopping | GroupStage::Frozen => {}
    }
    if let Some(lacks) = &report.lacks {
        group.unable.insert(node.to_owned(), lacks.clone());
    }
}
