//! A node's view of the cluster at one moment, from which each group's availability is derived.

use super::hearing::Ended;
use super::{Millis, Phase, millis};
use crate::Instant;
use crate::database::Database;
use crate::ids::{Incarnation, NodeNumber};
use crate::membership::Lease;
use crate::node::NodeReport;
use crate::reach::Reach;
use crate::resource::{GroupReport, GroupStage, State};
use crate::views::Group;
use std::collections::BTreeMap;

/// The input of a [`Tracker`](super::tracker::Tracker).
#[derive(Clone, Debug)]
pub struct Scene<'a> {
    /// The monotonic time.
    pub at: Instant,
    /// The wall clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The observing node.
    pub me: NodeNumber,
    /// Whether the node is the owner.
    pub is_owner: bool,
    /// The node's lease.
    pub lease: Lease,
    /// The node's replica.
    pub database: &'a Database,
    /// The last reported state of each node.
    pub states: &'a BTreeMap<NodeNumber, NodeReport>,
    /// The nodes whose heartbeats are arriving.
    pub peers: BTreeMap<NodeNumber, Peer>,
}

/// A reachable node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The incarnation in its heartbeats.
    pub incarnation: Incarnation,
    /// Whether it has a lease from a reachable owner.
    pub is_member: bool,
}

/// What is known about a group on its assigned node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sight<'a> {
    /// The group has no node.
    Unassigned,
    /// The node is unreachable, or has restarted and not reported yet.
    Lost,
    /// No current reports arrive, because there is no quorum or this service has just started.
    Unknown,
    /// The node does not run the group yet.
    Absent,
    Reported(&'a GroupReport),
}

impl<'a> Scene<'a> {
    pub(super) fn now(&self) -> Millis {
        millis(self.at.elapsed_since_zero())
    }

    pub(super) fn has_lease(&self) -> bool {
        self.lease.runs(self.at)
    }

    pub(super) fn is_current(&self) -> bool {
        self.lease.acts(self.at)
    }

    pub(super) fn should_run(&self, group: &Group) -> bool {
        group.wanted
            && !group.deleting
            && !self.database.views().is_drained(group)
            && !self.database.views().cluster.stopped
            && !group.are_main_resources_stopped()
    }

    /// Returns whether every node has left the cluster, is leaving it, or was lost.
    pub(super) fn is_shutting_down(&self) -> bool {
        let mut nodes = self.database.views().nodes.values();
        nodes.clone().any(|node| node.leaving)
            && nodes.all(|node| node.leaving || node.incarnation.is_none())
    }

    pub(super) fn host(&self, group: &Group) -> Option<NodeNumber> {
        Some(self.database.views().nodes.get(group.node()?)?.number)
    }

    pub(super) fn is_local(&self, group: &Group) -> bool {
        self.host(group) == Some(self.me)
    }

    /// Returns the incarnations that the log names, of the peers that have restarted since.
    pub(super) fn ended_incarnations(&self) -> Ended {
        let nodes = self.database.views().nodes.values();
        let logged = nodes.filter_map(|node| Some((node.number, node.incarnation?)));
        let has_ended = |(node, incarnation): &(NodeNumber, Incarnation)| {
            (self.peers.get(node)).is_some_and(|peer| peer.incarnation != *incarnation)
        };
        logged.filter(has_ended).collect()
    }

    /// Returns whether the group's node is reachable, but has restarted since its last report.
    pub(super) fn has_restarted(&self, group: &Group) -> bool {
        let is_reachable = |host| self.peers.contains_key(&host);
        matches!(self.sight(group), Sight::Lost) && self.host(group).is_some_and(is_reachable)
    }

    /// Returns a network in which the group's node has no working interface, or has lost the
    /// references that the group needs.
    pub(super) fn failed_network(&self, group: &Group) -> Option<&'a String> {
        let networks = &self.database.views().networks;
        let state = self.states.get(&self.host(group)?)?;
        let mut interfaces = state.findings.networks.iter();
        let failed =
            interfaces.find(|(name, one)| one.fault.is_some() && networks.contains_key(*name));
        failed.map(|(name, _)| name).or_else(|| {
            let mut needed = group
                .networks_to_reach(self.database.views())
                .map(|network| &network.name);
            needed.find(|name| matches!(state.reach(name), Some(Reach::Lost(_))))
        })
    }

    pub(super) fn sight(&self, group: &Group) -> Sight<'a> {
        let (Some(assignment), Some(host)) = (&group.assignment, self.host(group)) else {
            return Sight::Unassigned;
        };
        let state = self.states.get(&host);
        if host != self.me {
            let is_same =
                |peer: &&Peer| state.is_none_or(|state| state.incarnation == peer.incarnation);
            match self.peers.get(&host).filter(is_same) {
                None => return Sight::Lost,
                Some(peer) if !peer.is_member && !self.has_lease() => return Sight::Unknown,
                Some(_) => {}
            }
        }
        let Some(state) = state else {
            return Sight::Unknown;
        };
        let report = state.groups.get(&group.name);
        let report = report.filter(|report| report.assignment == assignment.at);
        report.map_or(Sight::Absent, Sight::Reported)
    }
}

impl Sight<'_> {
    pub(super) fn is_frozen(self) -> bool {
        matches!(self, Self::Reported(report) if report.stage == GroupStage::Frozen)
    }

    /// Returns the phase of a group that is down.
    pub(super) fn phase(self, group: &Group, has_lease: bool) -> Phase {
        let Self::Reported(report) = self else {
            return match self {
                Self::Lost if has_lease => Phase::Lease,
                Self::Absent if has_lease => Phase::Start,
                Self::Unassigned
                | Self::Lost
                | Self::Unknown
                | Self::Absent
                | Self::Reported(_) => Phase::Wait,
            };
        };
        let has = |state| report.resources.values().any(|one| *one == state);
        if self.is_frozen() {
            Phase::Frozen
        } else if has(State::Stopping) || is_released(group) && has(State::Online) {
            Phase::Stop
        } else if has(State::Starting) {
            Phase::Start
        } else {
            Phase::Wait
        }
    }
}

pub(super) fn is_released(group: &Group) -> bool {
    group.assignment.as_ref().is_some_and(|one| one.released)
}

pub(super) fn is_wanted(group: &Group, resource: &str) -> bool {
    group.resources.get(resource).is_some_and(|one| one.wanted)
}

/// Returns whether a group serves again after `resource` went down. A group whose resources may not
/// move it is reported as online even if they have failed.
pub(super) fn has_recovered(
    group: &Group,
    report: &GroupReport,
    resource: Option<&String>,
) -> bool {
    let has_failed = |name: &String| matches!(report.resources.get(name), Some(State::Failed(_)));
    let serves = group
        .main_resources()
        .any(|one| report.resources.get(&one.name) == Some(&State::Online));
    report.stage == GroupStage::Online
        && !is_released(group)
        && !resource.is_some_and(has_failed)
        && (serves || !report.resources.keys().any(has_failed))
}
