//! The status and the conditions of each group.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other group state counts as waiting"
)]

use super::nodes::{NodeState, NodeStatus};
use super::resources::Resources;
use crate::base::conditions::{Condition, GroupDetails, Machine, ResourceFault};
use crate::groups::guests;
use quorum_api::documents::{self, Group, GroupFacts, Resource};
use quorum_api::extensible::Fields;
use quorum_core::conditions::Severity;
use quorum_core::history::{Entry, Kind};
use quorum_core::node::{Node, Now};
use quorum_core::placement::{Facts, Failover, State, Wait};
use quorum_core::resource::GroupReport;
use quorum_core::resource::{self, GroupStage};
use quorum_core::views::{self, Views};
use std::collections::BTreeMap;

/// A group's document, with the facts that it was made from.
pub(crate) struct GroupStatus {
    pub(crate) document: Group,
    pub(crate) facts: GroupFacts,
    /// Whether the group is online, and no failure has taken all its main resources.
    pub(crate) is_serving: bool,
    pub(crate) failed_resources: usize,
    state: GroupState,
    /// Whether the group stops or starts, and waits for nothing else.
    is_in_transit: bool,
    fault: Option<ResourceFault>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum GroupState {
    Online,
    Starting,
    Stopping,
    Stopped,
    Failed,
    Waiting,
}

impl GroupState {
    const fn of(planned: &State) -> Self {
        match planned {
            State::Online(_) => Self::Online,
            State::Starting(_) => Self::Starting,
            State::Stopping(_) => Self::Stopping,
            State::Stopped => Self::Stopped,
            State::Failed(_) => Self::Failed,
            _ => Self::Waiting,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Starting => "starting",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
            Self::Waiting => "waiting",
        }
    }
}

/// Returns the settings and the status of all groups.
pub(super) fn all<'a>(
    node: &'a Node,
    seen: &'a Facts,
    now: Now,
) -> impl Iterator<Item = (&'a views::Group, GroupStatus)> {
    let database = node.replica().database();
    let mut failovers = seen.failovers(database, now.clock);
    let retries = seen.next_retries(database, now.clock);
    let absence_wait = super::absence::owner_wait(node, now).map(|wait| wait.text());
    let groups = seen.states_and_obstacles(database, now.clock);
    groups.map(move |(group, planned, obstacles)| {
        let failover = failovers.remove(&group.name).unwrap_or_default();
        let mut status = GroupStatus::new(node, seen, group, &planned, failover);
        let obstacles = obstacles.into_iter();
        status.document.obstacles = obstacles
            .map(|(node, why)| (node, why.to_string()))
            .collect();
        if let Some(wait) = &absence_wait
            && matches!(
                planned,
                State::LeaseRuns(_) | State::Due(_) | State::Starting(_)
            )
        {
            status.document.why += &format!("; {wait}");
        }
        if matches!(planned, State::Failed(_))
            && let Some(retry) = retries.get(&group.name)
        {
            status.document.why += &format!("; {retry}");
        }
        (group, status)
    })
}

impl GroupStatus {
    fn new(
        node: &Node,
        seen: &Facts,
        group: &views::Group,
        planned: &State,
        failover: Failover,
    ) -> Self {
        let reported = Resources::of(node, group);
        let mut resources = reported.documents();
        guests::add_warnings(seen, group, &mut resources);
        let fault = reported
            .failures()
            .next()
            .or_else(|| reported.failing_check_or_job());
        let (mut state, mut why) = describe_state(planned, reported, fault.as_ref());
        let mut facts = facts(planned, reported, fault.as_ref());
        facts.longest_start_s = group.longest_start_s();
        if let State::LeaseRuns(on) = planned
            && let Some(host) = node.views().nodes.get(on)
            && node.peer(host.number).is_some_and(|peer| peer.is_there)
        {
            why = format!("is on {on}, which is reachable but is waiting for a new lease");
        }
        let is_frozen = reported
            .report
            .is_some_and(|one| one.stage == GroupStage::Frozen);
        if let Some(on) = group.node().filter(|_| is_frozen) {
            why = format!("is frozen on {on} until that node regains quorum");
            (state, facts.wait) = (GroupState::Waiting, Some("frozen".to_owned()));
            for (name, one) in &mut resources {
                if *reported.state(name) == resource::State::Online {
                    state.name().clone_into(&mut one.state);
                }
            }
        }
        if group.node().is_some_and(|on| !seen.is_member(on)) {
            discard_last_report(planned, &mut resources);
        }
        if state == GroupState::Online {
            why.extend(guests::migration_status(node, group));
            let stopped = group.resources.values().find(|one| !one.wanted);
            if let Some(one) = stopped.filter(|_| group.are_main_resources_stopped()) {
                why = format!("{why}, but {} is {}", one.name, Resource::STOPPED);
                facts.stopped_main = Some(one.name.clone());
            }
            if !failover.displaces.is_empty() {
                why = format!(
                    "{why}; a failover would displace {}",
                    failover.displaces.join(", ")
                );
                facts.displaces = failover.displaces;
            }
        }
        let held_up = reported.report.and_then(|report| report.why.as_ref());
        if let Some(by) = held_up.filter(|_| state == GroupState::Stopping) {
            why = format!("{why}: {by}");
        }
        let is_drained = node.views().is_drained(group) && state != GroupState::Online;
        if is_drained && state == GroupState::Waiting {
            state = GroupState::Stopped;
        }
        Self {
            document: Group {
                name: group.name.clone(),
                state: state.name().to_owned(),
                node: group.node().map(str::to_owned),
                wanted: group.wanted && !is_drained,
                held: group.held,
                why,
                next: failover.to,
                obstacles: BTreeMap::new(),
                resources,
            },
            facts,
            is_serving: state == GroupState::Online && !reported.has_lost_all_services(),
            failed_resources: reported.failures().count(),
            state,
            is_in_transit: !is_frozen
                && matches!(
                    planned,
                    State::Stopping(_) | State::Due(_) | State::Starting(_)
                ),
            fault,
        }
    }

    /// Returns what keeps a group that should run from running properly.
    pub(super) fn running_condition(
        &self,
        views: &Views,
        group: &views::Group,
        outage: Option<&Entry>,
    ) -> Option<Condition> {
        let state = || self.document.why.clone();
        let is_planned = outage.is_some_and(|one| matches!(one.kind, Kind::Move | Kind::Restart));
        let is_moving = is_planned && self.is_in_transit;
        let mut severity = Severity::Down;
        let (details, host) = if self.state != GroupState::Online && views.cluster.stopped {
            (GroupDetails::ClusterStopped { state: state() }, None)
        } else if !self.is_serving && group.instances.is_some() {
            (
                GroupDetails::InstanceDown { state: state() },
                group.bound_node().or(group.node()),
            )
        } else if is_moving {
            severity = Severity::Degraded;
            (GroupDetails::Moving { state: state() }, None)
        } else if !self.is_serving {
            (
                GroupDetails::Down { state: state() },
                group.node().or(group.last.as_deref()),
            )
        } else if let Some(fault) = self.fault.clone() {
            (
                GroupDetails::ResourceFault {
                    state: state(),
                    fault,
                },
                None,
            )
        } else if group.are_main_resources_stopped() {
            let resource = self.facts.stopped_main.clone();
            (
                GroupDetails::ResourceStopped {
                    state: state(),
                    resource,
                },
                None,
            )
        } else {
            return None;
        };
        Some(
            details
                .about(&group.name)
                .at_most(severity)
                .since(outage.map(|one| one.start_ms))
                .explained_by(host.map(Machine::node)),
        )
    }

    /// Returns a condition if no node could take a serving group over.
    pub(super) fn takeover_condition(
        &self,
        nodes: &[NodeStatus],
        group: &views::Group,
    ) -> Option<Condition> {
        if !self.is_serving || group.are_main_resources_stopped() {
            return None;
        }
        if let Some(only) = quorum_core::change::narrowed_setting(group) {
            let only = only.to_owned();
            return Some(GroupDetails::Narrowed { only }.about(&group.name));
        }
        // A group that an operator has restricted to one node is meant to have no failover target.
        if self.document.next.is_some() || nodes.len() < 2 || group.only.len() == 1 {
            return None;
        }
        if self.document.held {
            return Some(GroupDetails::Held.about(&group.name));
        }
        let away = nodes
            .iter()
            .filter(|one| one.state != NodeState::Online || one.document.leaving);
        let missed = away.map(|one| &one.document.name).find(|name| {
            group.node() != Some(name.as_str())
                && (group.only.is_empty() || group.only.contains(name))
        });
        let condition = GroupDetails::NoTarget.about(&group.name);
        Some(condition.explained_by(missed.cloned().map(Machine::Node)))
    }
}

/// Returns a group's state and its phrase. A group with a tolerated failure stays online as long as
/// other resources run.
fn describe_state(
    planned: &State,
    reported: Resources<'_>,
    fault: Option<&ResourceFault>,
) -> (GroupState, String) {
    let why = match (planned, fault) {
        (State::Online(on), Some(fault)) if reported.any(&resource::State::Online) => {
            format!("is online on {on}, but {fault}")
        }
        (State::Online(on), Some(fault)) => {
            return (GroupState::Failed, format!("has failed on {on}: {fault}"));
        }
        (State::Starting(_), _) => match reported.report.and_then(GroupReport::awaited_check) {
            Some((name, why)) => format!("{planned}; {name} is {why}"),
            None => planned.to_string(),
        },
        _ => planned.to_string(),
    };
    (GroupState::of(planned), why)
}

/// Corrects the resources that were active in the last report of a node that has been lost since.
fn discard_last_report(planned: &State, resources: &mut BTreeMap<String, Resource>) {
    let state = match planned {
        State::Absent(..) => "offline",
        // The node may still run them.
        State::LeaseRuns(_) | State::Held(_) | State::Waiting(Wait::Fencing { .. }) => "waiting",
        _ => return,
    };
    for one in resources.values_mut() {
        if ["online", "starting", "stopping"].contains(&one.state.as_str()) {
            state.clone_into(&mut one.state);
            (one.why, one.check_failure, one.job_failure) = (None, None, None);
        }
    }
}

fn facts(planned: &State, reported: Resources<'_>, fault: Option<&ResourceFault>) -> GroupFacts {
    let mut facts = GroupFacts::default();
    match planned {
        State::Due(_) => facts.wait = Some("due".to_owned()),
        State::LeaseRuns(_) | State::Waiting(Wait::Return { .. }) => {
            facts.wait = Some("lease".to_owned());
        }
        State::Waiting(Wait::Copy(_)) => facts.wait = Some("copy".to_owned()),
        State::Held(_) | State::LeftAlone(_) => facts.wait = Some("held".to_owned()),
        State::Failed(why) => facts.failure = Some(why.clone()),
        State::Online(_) => facts.fault = fault.map(fault_document),
        _ => {}
    }
    facts.stopped = reported.stopped();
    facts
}

fn fault_document(fault: &ResourceFault) -> documents::ResourceFault {
    Fields::<documents::ResourceFault> {
        kind: <&str>::from(fault.kind).to_owned(),
        resource: fault.resource.clone(),
        reason: fault.reason.clone(),
    }
    .into()
}
