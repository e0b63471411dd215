//! The planner's typed input.

use super::{Gap, ObservedGroup};
use crate::copies::MoveLosses;
use crate::guest::Notice;
use crate::ids::{Incarnation, NodeNumber};
use crate::node::NodeReport;
use crate::views::{Node, Size, Views};
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The cluster state as observed by the owner. It is never logged, so each new owner collects it
/// again.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Facts {
    /// The name of the node that owns the quorum disk. A node without an owner names itself.
    #[n(0)]
    pub owner: String,
    /// The nodes by name. A node without an entry is unreachable and may still run its groups.
    #[n(1)]
    pub nodes: BTreeMap<String, NodeFacts>,
    /// The reports by group. A group has no entry if nothing has been reported about it.
    #[n(2)]
    pub groups: BTreeMap<String, ObservedGroup>,
    /// The findings about guests, by group and kind, and then by node.
    #[n(3)]
    pub notices: BTreeMap<(String, Notice), BTreeMap<String, String>>,
    /// Whether the whole cluster has just started.
    #[n(4)]
    pub cold: bool,
}

/// The state of one node as observed by the owner.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct NodeFacts {
    /// The most recently seen incarnation of the node's service.
    #[n(0)]
    pub incarnation: Option<Incarnation>,
    /// Whether the node is a member.
    #[n(1)]
    pub member: bool,
    /// The time since the node last became reachable or unreachable.
    #[n(2)]
    pub up_for: Duration,
    /// Whether every lease of the node has expired, and its monitors have had time to stop.
    #[n(3)]
    pub end_is_over: bool,
    /// The memory and processors that the node has available for groups.
    #[n(4)]
    pub size: Size,
    /// What is wrong with the node.
    #[n(5)]
    pub faults: Faults,
    /// The groups that are online on the node with a failed resource or a failing health check.
    #[n(6)]
    pub failing_groups: BTreeSet<String>,
    /// The groups in which a timer's job is running on the node.
    #[n(7)]
    pub groups_with_jobs: BTreeSet<String>,
    /// The groups whose storage gate stays closed on the node, each with the reason.
    #[n(8)]
    pub closed_gates: BTreeMap<String, String>,
    /// Whether the cause of [`Gap::Certificate`] is that the node cannot listen.
    #[n(9)]
    pub is_https_down: bool,
    /// The quorum disks whose [`Gap::Disk`] stands for a failed rehearsal.
    #[n(10)]
    pub failed_rehearsals: BTreeSet<String>,
    /// The quorum disks that the node holds, and that no other could take in time.
    #[n(11)]
    pub slow_changes: BTreeSet<String>,
    /// What a move would lose, for each group whose primary is on the node.
    #[n(12)]
    pub move_losses: BTreeMap<String, MoveLosses>,
    /// The resources that run on the node without their group, as pairs of group and resource.
    #[n(13)]
    pub strays: BTreeSet<(String, String)>,
}

/// What is wrong with a node. The planner takes shortcuts for nodes that have the default value.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Faults {
    /// The networks on which the node is unreachable, each with the reason.
    #[n(0)]
    pub networks: BTreeMap<String, String>,
    /// What else the node cannot reach or use, each with the reason.
    #[n(1)]
    pub gaps: BTreeMap<Gap, String>,
    /// The networks whose references do not reply to the node, each with the nodes that confirm
    /// that the fault is its own.
    #[n(2)]
    pub unanswered: BTreeMap<String, Vec<String>>,
    /// Whether the node answers heartbeats but receives no changes.
    #[n(3)]
    pub is_lagging: bool,
    /// How long ago the node's last lease and its time to freeze ran out. A forecast assumes
    /// [`Duration::MAX`].
    #[n(4)]
    pub expired_for: Option<Duration>,
    /// Whether a forecast assumes that the node has been switched off.
    #[n(5)]
    pub is_assumed_off: bool,
    /// How long the node has been unreachable at least. A forecast assumes that no wait for its
    /// return is left, and has `None`.
    #[n(6)]
    pub silent_for: Option<Duration>,
    /// Whether the node vanished together with most others, of which one then asked for the disk.
    #[n(7)]
    pub is_partitioned: bool,
}

impl Faults {
    pub(super) fn is_empty(&self) -> bool {
        let Self {
            networks,
            gaps,
            unanswered,
            is_lagging,
            expired_for,
            is_assumed_off,
            silent_for,
            is_partitioned,
        } = self;
        networks.is_empty()
            && gaps.is_empty()
            && unanswered.is_empty()
            && !is_lagging
            && expired_for.is_none()
            && !is_assumed_off
            && silent_for.is_none()
            && !is_partitioned
    }
}

impl Facts {
    /// Returns whether `node` is a member.
    #[must_use]
    pub fn is_member(&self, node: &str) -> bool {
        self.nodes.get(node).is_some_and(|one| one.member)
    }

    /// Returns whether `node` is a member and reports that the group has left something behind.
    pub(crate) fn is_stuck(&self, group: &str, node: &str) -> bool {
        let report = self.groups.get(group);
        self.is_member(node) && report.is_some_and(|report| report.unable.contains_key(node))
    }

    /// Returns whether `group` is one of the [`NodeFacts::failing_groups`] of `node`.
    pub(crate) fn is_failing(&self, group: &str, node: &str) -> bool {
        let node = self.nodes.get(node);
        node.is_some_and(|node| node.failing_groups.contains(group))
    }

    /// Returns whether `node` is guaranteed not to be running anything any more.
    #[must_use]
    pub fn is_certainly_stopped(&self, node: &str) -> bool {
        let node = self.nodes.get(node);
        node.is_some_and(|node| !node.member && node.end_is_over)
    }

    /// Returns the reports of the members' current incarnations.
    #[must_use]
    pub fn member_reports<'a>(
        &self,
        views: &'a Views,
        reports: &'a BTreeMap<NodeNumber, NodeReport>,
    ) -> Vec<(&'a Node, &'a NodeReport)> {
        let current = views.nodes.values().filter_map(|node| {
            let report = reports.get(&node.number)?;
            (self.nodes.get(&node.name)?.incarnation == Some(report.incarnation))
                .then_some((node, report))
        });
        current.collect()
    }

    /// Returns the nodes that report `notice` for the group's guest, each with its text. Lost nodes
    /// are excluded.
    #[must_use]
    pub fn notices(&self, notice: Notice, group: &str) -> Vec<(&str, &str)> {
        let all = self.notices.get(&(group.to_owned(), notice));
        all.into_iter()
            .flatten()
            .filter(|(node, _)| !self.is_certainly_stopped(node))
            .map(|(node, text)| (node.as_str(), text.as_str()))
            .collect()
    }

    pub(crate) fn add_notice(&mut self, key: (String, Notice), node: &str, text: &str) {
        let nodes = self.notices.entry(key).or_default();
        nodes.insert(node.to_owned(), text.to_owned());
    }

    /// Returns a group's report, which is added if it is missing.
    pub(crate) fn report_mut(&mut self, group: String) -> &mut ObservedGroup {
        self.groups.entry(group).or_default()
    }
}
