//! [`NodeState`], the released form of a [`NodeReport`], which nodes send below protocol level 5.
//!
//! A report that is converted there and back keeps every fact, so a cluster can change its level
//! between two deltas.

use super::network_map;
use super::pseudo_groups::{endpoint_name, endpoint_named, notice_named};
use crate::SharedMap;
use crate::ids::{Incarnation, NodeNumber, Position};
use crate::node::internal::NodeReport;
use crate::node::state_delta::{Removed, ReportDelta, add_unchanged};
use crate::node::{Exchanged, Interface, Message, StateVersion};
use crate::resource::{GroupReport, Report};
use crate::views::Size;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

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

impl From<&NodeReport> for NodeState {
    fn from(report: &NodeReport) -> Self {
        let mut groups: BTreeMap<_, Report> = convert_values(&report.groups);
        for (endpoint, steps) in &report.endpoints {
            groups.insert(endpoint_name(endpoint), steps.into());
        }
        for ((group, notice), text) in &report.notices {
            let unable = GroupReport::for_unrunnable_group(Position::START, text.clone());
            groups.insert(notice.key(group), Report::from(&unable));
        }
        Self {
            life: report.life,
            number: report.number,
            groups: groups.into(),
            has_freezer: report.has_freezer,
            networks: network_map::encode(&report.findings),
            size: report.size,
        }
    }
}

impl From<&NodeState> for NodeReport {
    fn from(state: &NodeState) -> Self {
        let mut report = Self {
            findings: network_map::decode(&state.networks),
            has_freezer: state.has_freezer,
            size: state.size,
            ..Self::new(state.life, state.number)
        };
        for (name, one) in &state.groups {
            if let Some(key) = notice_named(name) {
                report
                    .notices
                    .insert(key, one.why.clone().unwrap_or_default());
            } else if let Some(endpoint) = endpoint_named(name) {
                report.endpoints.insert(endpoint, one.to_typed(name));
            } else {
                report.groups.insert(name.clone(), one.to_typed(name));
            }
        }
        report
    }
}

/// The changes that turn one state of a node into a later one.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct StateDelta {
    /// The state to which the changes apply, or `None` if `changed` is complete.
    #[n(0)]
    base: Option<StateVersion>,
    /// The new state, without the reports that are unchanged.
    #[n(1)]
    changed: NodeState,
    /// The groups that are no longer reported.
    #[n(2)]
    removed: Vec<String>,
}

impl From<&ReportDelta> for StateDelta {
    fn from(delta: &ReportDelta) -> Self {
        let Removed {
            groups,
            endpoints,
            notices,
        } = &delta.removed;
        let mut removed = groups.clone();
        removed.extend(endpoints.iter().map(endpoint_name));
        removed.extend(notices.iter().map(|(group, notice)| notice.key(group)));
        Self {
            base: delta.base,
            changed: NodeState::from(&delta.changed),
            removed,
        }
    }
}

impl From<&StateDelta> for ReportDelta {
    fn from(delta: &StateDelta) -> Self {
        let mut removed = Removed::default();
        for name in &delta.removed {
            if let Some(key) = notice_named(name) {
                removed.notices.push(key);
            } else if let Some(endpoint) = endpoint_named(name) {
                removed.endpoints.push(endpoint);
            } else {
                removed.groups.push(name.clone());
            }
        }
        Self {
            base: delta.base,
            changed: NodeReport::from(&delta.changed),
            removed,
        }
    }
}

/// Returns the message for a cluster below level 5.
pub(crate) fn to_older_message(reports: &Exchanged) -> Message {
    match reports {
        Exchanged::Own(report) => Message::State(report.into()),
        Exchanged::OwnDelta(delta) => Message::StateDelta(delta.into()),
        Exchanged::All(reports) => Message::States(convert_values(reports)),
        Exchanged::AllDeltas(deltas) => Message::StateDeltas(convert_values(deltas)),
    }
}

impl From<NodeState> for Exchanged {
    fn from(state: NodeState) -> Self {
        Self::Own(NodeReport::from(&state))
    }
}

impl From<StateDelta> for Exchanged {
    fn from(delta: StateDelta) -> Self {
        Self::OwnDelta(ReportDelta::from(&delta))
    }
}

impl From<BTreeMap<NodeNumber, NodeState>> for Exchanged {
    fn from(states: BTreeMap<NodeNumber, NodeState>) -> Self {
        Self::All(convert_values(&states))
    }
}

impl From<BTreeMap<NodeNumber, StateDelta>> for Exchanged {
    fn from(deltas: BTreeMap<NodeNumber, StateDelta>) -> Self {
        Self::AllDeltas(convert_values(&deltas))
    }
}

fn convert_values<'a, K: Ord + Clone + 'a, A, B: From<A>>(
    map: impl IntoIterator<Item = (&'a K, A)>,
) -> BTreeMap<K, B> {
    map.into_iter()
        .map(|(key, value)| (key.clone(), value.into()))
        .collect()
}

/// The copy of all reports to which [`crate::node::Node::states`] returns a reference.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct ReleasedStates {
    all: BTreeMap<NodeNumber, NodeState>,
    is_disabled: bool,
}

impl ReleasedStates {
    pub(crate) const fn all(&self) -> &BTreeMap<NodeNumber, NodeState> {
        &self.all
    }

    pub(crate) fn disable(&mut self) {
        self.all.clear();
        self.is_disabled = true;
    }

    /// Follows a change of a node's report, and converts only what has changed in it.
    pub(crate) fn follow(&mut self, node: NodeNumber, old: Option<&NodeReport>, new: &NodeReport) {
        if self.is_disabled {
            return;
        }
        let mut delta = StateDelta::from(&ReportDelta::between(old, new));
        if let Some(known) = delta.base.and(self.all.get(&node)) {
            add_unchanged(&mut delta.changed.groups, &known.groups, &delta.removed);
        }
        self.all.insert(node, delta.changed);
    }
}
