//! The latest report of each node, with the indexes that the planner needs.

use super::report::NodeReport;
use super::start_times::StartTimes;
use super::state_delta::StateVersion;
use crate::guest::Notice;
use crate::ids::{NodeNumber, Position};
use crate::membership;
use crate::resource::{GroupReport, GroupStage};
use crate::times::ClusterTimes;
use crate::{Instant, SharedMap};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The last known states of all nodes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct States {
    pub(super) all: BTreeMap<NodeNumber, NodeReport>,
    /// The groups that are online on each node, with their assignment and the start of their
    /// uptime.
    online: BTreeMap<NodeNumber, SharedMap<String, (Position, Instant)>>,
    /// Whether a state has changed since the states were last sent.
    pub(super) changed: bool,
    /// Whether an owner has forwarded the other nodes' states to this node.
    pub(super) has_others: bool,
    /// The guests reported by nodes but not started by the cluster, as pairs of node and group.
    pub(super) foreign: BTreeSet<(NodeNumber, String)>,
    /// The reports of a failure, an obstacle or a stop, as pairs of node and group.
    pub(super) troubled: SharedMap<(NodeNumber, String), ()>,
    pub(super) start_times: StartTimes,
}

/// Returns whether a report extends a group's uptime. A group stays online after a failure that
/// `restart=stay` tolerates, but in an instance that failure must halt an update.
fn counts_as_uptime(group: &str, report: &GroupReport) -> bool {
    let has_failed = |state| matches!(state, &crate::resource::State::Failed(_));
    let is_instance = crate::views::split_instance_name(group).is_some();
    report.stage == GroupStage::Online
        && !(is_instance && report.resources.values().any(has_failed))
}

impl States {
    /// Stores a node's reported state, unless a newer state from that node is already known.
    pub(super) fn update(&mut self, now: Instant, node: NodeNumber, state: NodeReport) {
        let is_old = |known: &NodeReport| StateVersion::of(known).covers(&state);
        if self.all.get(&node).is_some_and(is_old) {
            return;
        }
        let has_restarted = self
            .all
            .get(&node)
            .is_some_and(|old| old.incarnation != state.incarnation);
        let none = SharedMap::default();
        let known = self.all.get(&node).map_or(&none, |known| &known.groups);
        let online = self.online.entry(node).or_default();
        for group in state.groups.changed_since(known) {
            let report = state.groups.get(group);
            let old = known.get(group).filter(|_| !has_restarted);
            self.start_times.observe(now, (node, group), old, report);
            if report.is_some_and(is_troubled) {
                self.troubled.insert((node, group.clone()), ());
            } else if !self.troubled.is_empty() {
                self.troubled.remove(&(node, group.clone()));
            }
            match report.filter(|report| counts_as_uptime(group, report)) {
                Some(GroupReport { assignment, .. }) => {
                    let known = online.get(group);
                    if known.is_none_or(|(known, _)| known != assignment) {
                        online.insert(group.clone(), (*assignment, now));
                    }
                }
                None => drop(online.remove(group)),
            }
        }
        self.index_foreign_guests(node, &state);
        self.all.insert(node, state);
        self.changed = true;
    }

    fn index_foreign_guests(&mut self, node: NodeNumber, state: &NodeReport) {
        let none = SharedMap::default();
        let known = self.all.get(&node).map_or(&none, |known| &known.notices);
        for key in state.notices.changed_since(known) {
            let (group, Notice::Foreign) = key else {
                continue;
            };
            if state.notices.contains_key(key) {
                self.foreign.insert((node, group.clone()));
            } else {
                self.foreign.remove(&(node, group.clone()));
            }
        }
    }

    /// Returns how long the group has been continuously online on `node`, according to its reports.
    pub(super) fn online_for(&self, now: Instant, node: NodeNumber, group: &str) -> Duration {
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
        let present = |state: &&NodeReport| Some(state.incarnation) == other.incarnation;
        let state = self.all.get(&other.node).filter(present);
        let has_freezer = state.is_some_and(|state| state.has_freezer);
        times.stop(!has_freezer)
    }
}

/// Returns whether the planner sees a failure, an obstacle or a stop in this report.
fn is_troubled(report: &GroupReport) -> bool {
    matches!(
        report.stage,
        GroupStage::Failed | GroupStage::Unable | GroupStage::Stopped
    ) || report.lacks.is_some()
}
