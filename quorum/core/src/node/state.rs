//! The runtime state that nodes report. It is never logged, so each new owner collects it again.

use super::start_times::StartTimes;
use super::state_delta::StateVersion;
use crate::guest::Notice;
use crate::ids::{Incarnation, NodeNumber, Position};
use crate::membership::{self, Membership, Role};
use crate::placement::{Facts, Gap, NodeFacts, ObservedFailure, ObservedGroup};
use crate::resource::{CLEANING_UP, GroupStage, Report};
use crate::times::ClusterTimes;
use crate::views::{Size, Views};
use crate::{Instant, SharedMap};
use minicbor::{Decode, Encode};
use quorum_protocol::internal::min_local_span;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A node's runtime state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct NodeState {
    /// The node's incarnation.
    #[n(0)]
    pub life: Incarnation,
    /// A sequence number within the incarnation. A later state replaces an earlier one, regardless
    /// of arrival order.
    #[n(1)]
    pub number: u64,
    /// The reports for all groups that concern this node.
    #[n(2)]
    pub groups: SharedMap<String, Report>,
    /// Whether the node's monitors have a freezer. Without one they take longer to suspend
    /// processes.
    #[cbor(n(3), default)]
    pub has_freezer: bool,
    /// The node's interface state, by network name.
    #[cbor(n(4), default)]
    pub networks: BTreeMap<String, Interface>,
    /// The node's capacity for groups. Versions without guest support do not report it.
    #[cbor(n(8), default)]
    pub size: Option<Size>,
}

/// A node's state in one network.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Interface {
    /// The interface name, or `None` if the node has no address in the network.
    #[n(0)]
    pub name: Option<String>,
    /// The node's address.
    #[n(1)]
    pub address: Option<String>,
    /// Why the interface is unusable, such as a missing link.
    #[n(2)]
    pub fault: Option<String>,
    /// The members that have an address in this network but are unreachable over it.
    #[n(3)]
    pub silent: BTreeSet<NodeNumber>,
}

/// The last known states of all nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct States {
    pub(super) all: BTreeMap<NodeNumber, NodeState>,
    /// The groups that are online on each node, with their assignment and the start of their
    /// uptime.
    online: BTreeMap<NodeNumber, SharedMap<String, (Position, Instant)>>,
    /// Whether a state has changed since the states were last sent.
    pub(super) changed: bool,
    /// Whether an owner has forwarded the other nodes' states to this node.
    pub(super) has_others: bool,
    /// The guests reported by nodes but not started by the cluster, as pairs of node and group.
    pub(super) foreign: BTreeSet<(NodeNumber, String)>,
    /// The reports of a failure or an obstacle, as pairs of node and group.
    pub(super) troubled: SharedMap<(NodeNumber, String), ()>,
    pub(super) start_times: StartTimes,
}

/// Returns whether a report extends a group's uptime. A group stays online after a failure that
/// `restart=stay` tolerates, but in an instance that failure must halt an update.
fn counts_as_uptime(group: &str, report: &Report) -> bool {
    let has_failed = |state| matches!(state, &crate::resource::State::Failed(_));
    let is_instance = crate::views::split_instance_name(group).is_some();
    report.stage == GroupStage::Online
        && !(is_instance && report.resources.values().any(has_failed))
}

impl States {
    /// Stores a node's reported state, unless a newer state from that node is already known.
    pub(super) fn update(&mut self, now: Instant, node: NodeNumber, state: NodeState) {
        let is_old = |known: &NodeState| StateVersion::of(known).covers(&state);
        if self.all.get(&node).is_some_and(is_old) {
            return;
        }
        let has_restarted = self
            .all
            .get(&node)
            .is_some_and(|old| old.life != state.life);
        let none = SharedMap::default();
        let known = self.all.get(&node).map_or(&none, |known| &known.groups);
        let online = self.online.entry(node).or_default();
        for group in state.groups.changed_since(known) {
            let report = state.groups.get(group);
            let old = known.get(group).filter(|_| !has_restarted);
            self.start_times.observe(now, (node, group), old, report);
            if let Some(group) = Notice::Foreign.group_of(group) {
                let entry = (node, group.to_owned());
                match report {
                    Some(_) => self.foreign.insert(entry),
                    None => self.foreign.remove(&entry),
                };
            }
            if report.is_some_and(is_troubled) {
                self.troubled.insert((node, group.clone()), ());
            } else if !self.troubled.is_empty() {
                self.troubled.remove(&(node, group.clone()));
            }
            match report.filter(|report| counts_as_uptime(group, report)) {
                Some(Report { assignment, .. }) => {
                    let known = online.get(group);
                    if known.is_none_or(|(known, _)| known != assignment) {
                        online.insert(group.clone(), (*assignment, now));
                    }
                }
                None => drop(online.remove(group)),
            }
        }
        self.all.insert(node, state);
        self.changed = true;
    }

    /// Returns how long the group has been continuously online on `node`, according to its reports.
    fn online_for(&self, now: Instant, node: NodeNumber, group: &str) -> Duration {
        let groups = self.online.get(&node);
        let online = groups.and_then(|groups| groups.get(group));
        online.map_or(Duration::ZERO, |(_, since)| now.saturating_since(*since))
    }

    /// Returns how long the peer needs to stop its groups after its lease expires. Assumes the
    /// slowest way of stopping until the peer's current incarnation has sent a report.
    pub(super) fn stop_delay(
        &self,
        other: &membership::PeerView,
        times: &ClusterTimes,
    ) -> Duration {
        let present = |state: &&NodeState| Some(state.life) == other.life;
        let state = self.all.get(&other.node).filter(present);
        let has_freezer = state.is_some_and(|state| state.has_freezer);
        times.stop(!has_freezer)
    }
}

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
) -> Facts<'static> {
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
    let mut seen = Facts {
        owner: names
            .get(&me)
            .map_or_else(String::new, |name| (*name).clone()),
        cold,
        ..Facts::default()
    };
    let myself = NodeFacts {
        life: states.all.get(&me).map(|state| state.life),
        member: true,
        up_for: now.saturating_since(since),
        ..NodeFacts::default()
    };
    seen.nodes.insert(seen.owner.clone(), myself);
    let is_not_owner = membership.lease_table().is_none();
    let has_owner = matches!(
        membership.role(now),
        Role::Owner { .. } | Role::Member { .. }
    );
    for other in membership.others() {
        let Some(name) = names.get(&other.node) else {
            continue;
        };
        // An unresponsive quorum disk does not stop any node. While there is no owner, count every
        // reachable node as a member, even without a lease.
        let member = other.member || is_not_owner && other.waits || !has_owner && other.is_there;
        let end = membership
            .lease_table()
            .map(|book| book.run_lease_expiry(other.node));
        let stop_delay = states.stop_delay(&other, &times);
        let mut one = NodeFacts {
            life: other.life.filter(|_| member),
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
        let Some(node) = node.filter(|node| node.life == Some(state.life)) else {
            continue;
        };
        node.faults.add_reported(state);
        (node.size, node.predates_guests) = (state.size.unwrap_or_default(), state.size.is_none());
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
            if let Some(group) = crate::migration::group_of_side(group) {
                let steps = &mut seen.report_mut(group.to_owned()).steps;
                steps.extend(super::migration_endpoints::extract_verdicts(
                    group,
                    report,
                    &state.groups,
                ));
                continue;
            }
            if let Some(node) = seen.nodes.get_mut(*name) {
                apply_remarks(node, group, report);
            }
            if report.has_leftovers()
                && let Some(node) = seen.nodes.get_mut(*name)
            {
                let why = "a failed stop has left something behind".to_owned();
                node.faults.gaps.insert(Gap::Remains(group.clone()), why);
            }
            let online_for = states.online_for(now, *number, group);
            let is_superseded = is_superseded(views, group, name, report);
            let group = seen.report_mut(group.clone());
            if is_superseded {
                group.unable.insert((*name).clone(), CLEANING_UP.to_owned());
            }
            apply_report(group, name, report, online_for);
        }
    }
    // A guest that the cluster did not start keeps running after its node's service exits. The
    // node's last report therefore stays valid until the node is known to be lost. Only the owner
    // can determine that a node is lost.
    for (number, group) in &states.foreign {
        let (key, name) = (Notice::Foreign.key(group), names.get(number));
        let report = states.all.get(number).and_then(|one| one.groups.get(&key));
        let name = name.filter(|name| !is_not_owner || seen.is_member(name));
        if let Some((name, report)) = name.zip(report) {
            let group = seen.report_mut(key);
            apply_report(group, name, report, Duration::ZERO);
        }
    }
    seen
}

/// Returns whether `node` still reports a run of a group with unfenced storage that has moved away.
/// The node has to end that run and drain its writes before it can take the group back.
fn is_superseded(views: &Views, group: &str, node: &str, report: &Report) -> bool {
    !matches!(report.stage, GroupStage::Stopped | GroupStage::Unable)
        && views.groups.get(group).is_some_and(|group| {
            let present = group.assignment.as_ref();
            group.fencing_wait.is_some()
                && group.migration_copy_node().is_none()
                && present.is_some_and(|one| one.node != node && one.at > report.assignment)
        })
}

/// Returns whether [`apply_report`] records a failure or an obstacle for this report.
fn is_troubled(report: &Report) -> bool {
    matches!(report.stage, GroupStage::Failed | GroupStage::Unable)
        || report.stage == GroupStage::Stopped && report.why.is_some()
        || report.lacks.is_some()
}

fn apply_remarks(node: &mut NodeFacts, group: &str, report: &Report) {
    if crate::compat::remarks::is_failing(report) {
        node.failing_groups.insert(group.to_owned());
    }
    if crate::compat::remarks::has_running_job(report) {
        node.groups_with_jobs.insert(group.to_owned());
    }
}

fn apply_report(group: &mut ObservedGroup, node: &str, report: &Report, online_for: Duration) {
    let why = || report.why.clone().unwrap_or_default();
    match report.stage {
        GroupStage::Online if group.online <= Some(report.assignment) => {
            group.online = Some(report.assignment);
            group.online_for = online_for;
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
                resource: report.failed_resource().cloned(),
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
