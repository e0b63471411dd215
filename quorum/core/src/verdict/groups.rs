//! The status and the conditions of each group.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "every other group state counts as waiting"
)]

use super::details::{Condition, GroupDetails, Machine, ResourceFault};
use super::guests::migration_status;
use super::nodes::{NodeState, NodeVerdict};
use super::resources::Resources;
use crate::conditions::Severity;
use crate::history::{Entry, Kind};
use crate::level::Level;
use crate::node::{Node, Now};
use crate::placement::{Facts, Failover, State};
use crate::resource::{self, GroupReport, GroupStage};
use crate::views::{self, Views};
use std::collections::BTreeMap;

/// Why a resource that an operator has stopped is offline.
pub const STOPPED_ON_REQUEST: &str = "stopped on request";

/// The state of one group, and what a failure of its node would do.
#[derive(Debug)]
pub struct GroupVerdict<'a> {
    /// The group's settings, and its resources.
    pub reported: Resources<'a>,
    /// Its state as the planner sees it.
    pub planned: State,
    /// Its state in a word.
    pub state: GroupState,
    /// Its state as a phrase that follows its name.
    pub why: String,
    /// Whether it should run.
    pub is_wanted: bool,
    /// Whether it is online, and no failure has taken all its main resources.
    pub is_serving: bool,
    /// Whether its node has frozen it.
    pub is_frozen: bool,
    /// The node that would take it over.
    pub next: Option<String>,
    /// A node that may win the quorum disk, and then would leave it nowhere to go.
    stranded_by: Option<String>,
    /// The groups that would stop to make room for it there.
    pub displaces: Vec<String>,
    /// Why each other node cannot run it.
    pub obstacles: BTreeMap<String, String>,
    /// The first resource that fails.
    pub fault: Option<ResourceFault>,
    /// A stopped resource, if all main resources of the online group are stopped.
    pub stopped_main: Option<String>,
}

/// The state of a group in a word.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GroupState {
    /// It runs.
    Online,
    /// Its node is starting it.
    Starting,
    /// Its node is stopping it.
    Stopping,
    /// It is stopped on request.
    Stopped,
    /// It has failed.
    Failed,
    /// It waits for something else.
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

    /// Returns the word that documents use.
    #[must_use]
    pub const fn name(self) -> &'static str {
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

/// Returns the verdict on each group.
pub(super) fn all<'a>(
    node: &'a Node,
    seen: &'a Facts,
    now: Now,
) -> impl Iterator<Item = GroupVerdict<'a>> {
    let database = node.replica().database();
    let mut failovers = seen.failovers(database, now.clock);
    let retries = seen.next_retries(database, now.clock);
    let absence_wait = super::absence::owner_wait(node, now).map(|wait| wait.text());
    let groups = seen.states_and_obstacles(database, now.clock);
    groups.map(move |(group, planned, obstacles)| {
        let failover = failovers.remove(&group.name).unwrap_or_default();
        let mut status = GroupVerdict::new(node, group, planned, failover);
        let obstacles = obstacles.into_iter();
        status.obstacles = obstacles
            .map(|(node, why)| (node, why.to_string()))
            .collect();
        if let Some(wait) = &absence_wait
            && matches!(
                status.planned,
                State::LeaseRuns(_) | State::Due(_) | State::Starting(_)
            )
        {
            status.why += &format!("; {wait}");
        }
        if matches!(status.planned, State::Failed(_))
            && let Some(retry) = retries.get(&group.name)
        {
            status.why += &format!("; {retry}");
        }
        status
    })
}

impl<'a> GroupVerdict<'a> {
    fn new(node: &'a Node, group: &'a views::Group, planned: State, failover: Failover) -> Self {
        let reported = Resources::of(node, group);
        let fault = reported
            .failures()
            .next()
            .or_else(|| reported.failing_check_or_job());
        let (mut state, mut why) = describe_state(&planned, reported, fault.as_ref());
        if let State::LeaseRuns(on) = &planned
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
            state = GroupState::Waiting;
        }
        let (mut stopped_main, mut displaces) = (None, Vec::new());
        if state == GroupState::Online {
            why.extend(migration_status(node, group));
            let stopped = group.resources.values().find(|one| !one.wanted);
            if let Some(one) = stopped.filter(|_| group.are_main_resources_stopped()) {
                why = format!("{why}, but {} is {STOPPED_ON_REQUEST}", one.name);
                stopped_main = Some(one.name.clone());
            }
            if !failover.displaces.is_empty() {
                why = format!(
                    "{why}; a failover would displace {}",
                    failover.displaces.join(", ")
                );
                displaces = failover.displaces;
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
        // An upgrade waits for a healthy cluster.
        let is_counted = node.views().cluster.has_level(Level::SEVEN);
        let stranded_by = failover.stranded_by.filter(|_| is_counted);
        Self {
            reported,
            planned,
            state,
            why,
            is_wanted: group.wanted && !is_drained,
            is_serving: state == GroupState::Online && !reported.has_lost_all_services(),
            is_frozen,
            next: failover.to.filter(|_| stranded_by.is_none()),
            stranded_by,
            displaces,
            obstacles: BTreeMap::new(),
            fault,
            stopped_main,
        }
    }

    /// Returns whether the group stops or starts, and waits for nothing else.
    const fn is_in_transit(&self) -> bool {
        !self.is_frozen
            && matches!(
                self.planned,
                State::Stopping(_) | State::Due(_) | State::Starting(_)
            )
    }

    /// Returns what keeps a group that should run from running properly.
    pub(super) fn running_condition(
        &self,
        views: &Views,
        outage: Option<&Entry>,
    ) -> Option<Condition> {
        let group = self.reported.group;
        let state = || self.why.clone();
        let is_planned = outage.is_some_and(|one| matches!(one.kind, Kind::Move | Kind::Restart));
        let is_moving = is_planned && self.is_in_transit();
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
            let resource = self.stopped_main.clone();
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
    pub(super) fn takeover_condition(&self, nodes: &[NodeVerdict]) -> Option<Condition> {
        let group = self.reported.group;
        if !self.is_serving || group.are_main_resources_stopped() {
            return None;
        }
        if let Some(only) = crate::change::narrowed_setting(group) {
            let only = only.to_owned();
            return Some(GroupDetails::Narrowed { only }.about(&group.name));
        }
        // A group that an operator has restricted to one node is meant to have no failover target.
        if self.next.is_some() || nodes.len() < 2 || group.only.len() == 1 {
            return None;
        }
        if group.held {
            return Some(GroupDetails::Held.about(&group.name));
        }
        if let Some(node) = self.stranded_by.clone() {
            return Some(GroupDetails::StrandedBy { node }.about(&group.name));
        }
        let away = nodes
            .iter()
            .filter(|one| one.state != NodeState::Online || one.is_leaving);
        let missed = away.map(|one| &one.name).find(|name| {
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
