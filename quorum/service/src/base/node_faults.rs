//! Shares the faults that each node finds on its own host.
//!
//! A node sends its [`Report`] directly to every peer when the report changes, and on each new
//! connection. The report therefore needs no owner and no log, and older programs ignore it.
//! It counts for as long as heartbeats arrive from the same incarnation, because the thread that
//! sends them also lets the node's evidence expire. Placement does not depend on it.

pub(crate) use super::conditions::reported::{NodeFault, Reporter};

use crate::base::initiators::Initiators;
use crate::base::question::Question;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, clock};
use quorum_core::conditions::{Probe, Severity, Subject};
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use quorum_core::verdict::{Condition, Details};
use quorum_core::views::Node;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const SEND_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum number of faults that are kept from one reporter.
const REPORTER_FAULTS_MAX: usize = 64;

/// Maximum number of faults that are kept from one node.
const NODE_FAULTS_MAX: usize = 512;

/// The faults of one incarnation of a node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    incarnation: u64,
    /// A sequence number, because a new connection can overtake the previous one.
    number: u64,
    #[serde(deserialize_with = "super::conditions::reported::deserialize_all")]
    faults: Vec<NodeFault>,
    /// The wall-clock time at which each of the faults began.
    since_ms: Vec<u64>,
    /// The host ID of a node that may import a ZFS pool.
    host_id: Option<u32>,
    initiators: Initiators,
}

impl Report {
    fn dated_faults(&self) -> impl Iterator<Item = (&NodeFault, Option<u64>)> {
        let faults = self.faults.iter().enumerate();
        faults.map(|(index, fault)| (fault, self.since_ms.get(index).copied()))
    }
}

/// This node's faults, and the reports of all nodes.
#[derive(Default)]
pub(crate) struct NodeFaults {
    own: BTreeMap<Reporter, Vec<NodeFault>>,
    host_id: Option<u32>,
    initiators: Initiators,
    /// Whether this node's report is out of date.
    has_changed: bool,
    /// Whether a report has arrived or a peer has reconnected since [`Self::take_changed`].
    is_unannounced: bool,
    reports: BTreeMap<NodeNumber, Report>,
    /// The peers that have been sent this node's current report.
    informed: BTreeSet<NodeNumber>,
}

impl NodeFaults {
    /// Replaces the faults that one part of this node reports.
    pub(crate) fn set(&mut self, reporter: Reporter, faults: impl IntoIterator<Item = NodeFault>) {
        let faults = Vec::from_iter(faults.into_iter().take(REPORTER_FAULTS_MAX));
        let known = self.own.entry(reporter).or_default();
        let has_changed = *known != faults;
        *known = faults;
        self.note_change(has_changed);
    }

    pub(crate) fn set_initiators(&mut self, initiators: &Initiators) {
        self.note_change(self.initiators != *initiators);
        self.initiators.clone_from(initiators);
    }

    const fn note_change(&mut self, has_changed: bool) {
        self.has_changed |= has_changed;
        self.is_unannounced |= has_changed;
    }

    pub(crate) fn on_reconnected(&mut self, peer: NodeNumber) {
        self.informed.remove(&peer);
        self.is_unannounced = true;
    }

    /// Returns whether a report has changed, or has to be updated or sent.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.is_unannounced)
    }
}

/// Updates this node's report, and sends it to the peers that lack it.
pub(crate) struct FaultPublisher;

impl Part for FaultPublisher {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        update_own_report(cx);
        publish(cx);
        let lacks_report = !cx.node_faults.reports.contains_key(&cx.me);
        wait.on(Topics::FAULTS | Topics::PEERS | Topics::REPORTS.only_if(lacks_report));
        wait.at_most_every(SEND_INTERVAL);
    }
}

fn update_own_report(cx: &mut Context) {
    if (cx.node_faults.has_changed || !cx.node_faults.reports.contains_key(&cx.me))
        && let Some(state) = cx.node.reports().get(&cx.me)
    {
        let last = cx.node_faults.reports.get(&cx.me);
        let faults = Vec::from_iter(cx.node_faults.own.values().flatten().cloned());
        let since_ms = faults.iter().map(|fault| {
            let mut known = last.into_iter().flat_map(Report::dated_faults);
            let since = known.find_map(|(one, since)| since.filter(|_| one.is_same(fault)));
            since.unwrap_or_else(|| clock().clock.wall_ms)
        });
        let report = Report {
            incarnation: state.incarnation.0,
            number: last.map_or(0, |last| last.number + 1),
            since_ms: since_ms.collect(),
            faults,
            host_id: cx.node_faults.host_id,
            initiators: cx.node_faults.initiators.clone(),
        };
        on_report(cx, cx.me, report);
        cx.node_faults.has_changed = false;
        cx.node_faults.informed.clear();
    }
}

fn publish(cx: &mut Context) {
    let NodeFaults {
        reports, informed, ..
    } = &mut cx.node_faults;
    let Some(report) = reports.get(&cx.me) else {
        return;
    };
    let peers = cx.node.others().map(|peer| peer.node);
    let due: Vec<_> = peers.filter(|peer| informed.insert(*peer)).collect();
    if !due.is_empty() {
        let report = report.clone();
        let question = serde_json::to_vec(&Question::NodeFaults { report }).unwrap_or_default();
        cx.send(
            &due,
            &Message::Question {
                ticket: 0,
                question,
            },
        );
    }
}

/// Stores a node's report, and logs each fault that has begun or ended.
pub(crate) fn on_report(cx: &mut Context, from: NodeNumber, mut report: Report) {
    report.faults.truncate(NODE_FAULTS_MAX);
    let last = cx.node_faults.reports.get(&from);
    let before = match last.filter(|last| last.incarnation == report.incarnation) {
        Some(last) if last.number >= report.number => return,
        Some(last) => &last.faults[..],
        None => &[],
    };
    let node = cx.name_of(from);
    for ended in before.iter().filter(|one| !one.is_among(&report.faults)) {
        cx.journal.log_event(ended.wording().end_event(&node));
    }
    for begun in report.faults.iter().filter(|one| !one.is_among(before)) {
        cx.journal.log_event(begun.wording().event(&node));
    }
    cx.node_faults.reports.insert(from, report);
    cx.node_faults.is_unannounced = true;
}

/// Publishes this node's host ID, and returns the name of a lower-numbered node that has it too.
pub(crate) fn compare_host_id(cx: &mut Context, id: Option<u32>) -> Option<String> {
    cx.node_faults.note_change(cx.node_faults.host_id != id);
    cx.node_faults.host_id = id;
    current_reports(cx)
        .find(|(node, report)| **node < cx.me && id.is_some() && report.host_id == id)
        .map(|(node, _)| cx.name_of(*node))
}

/// Returns the nodes whose last report has one of these initiators, each with the shared name.
pub(crate) fn sharers_of<'a>(
    cx: &'a Context,
    initiators: &'a Initiators,
) -> impl Iterator<Item = (&'a Node, String)> {
    let nodes = cx.node.views().nodes.values().filter(|node| !node.evicted);
    nodes.filter_map(|node| {
        let report = cx.node_faults.reports.get(&node.number)?;
        Some((node, report.initiators.shared_with(initiators)?))
    })
}

/// Returns the members whose version sends a report, but whose current one has not arrived.
pub(crate) fn unreported_peers(cx: &Context) -> impl Iterator<Item = NodeNumber> {
    let unreported = cx.node.others().filter(|peer| {
        let reported = cx
            .node_faults
            .reports
            .get(&peer.node)
            .map(|one| one.incarnation);
        peer.member
            && peer
                .incarnation
                .is_some_and(|incarnation| reported != Some(incarnation.0))
    });
    unreported.map(|peer| peer.node)
}

fn current_reports(cx: &Context) -> impl Iterator<Item = (&NodeNumber, &Report)> {
    cx.node_faults.reports.iter().filter(|(node, report)| {
        **node == cx.me
            || cx.node.peer(**node).is_some_and(|peer| {
                peer.is_there
                    && peer
                        .incarnation
                        .is_some_and(|incarnation| incarnation.0 == report.incarnation)
            })
    })
}

/// Returns the conditions that the running nodes report, with the minor ones last.
pub(crate) fn conditions(cx: &Context) -> Vec<Condition> {
    let mut faults = Vec::from_iter(current_reports(cx).flat_map(|(node, report)| {
        report
            .dated_faults()
            .map(move |(fault, since_ms)| (*node, fault, since_ms))
    }));
    faults.sort_by_key(|(_, fault, _)| fault.wording().is_minor());
    let conditions = faults.into_iter().map(|(node, fault, since_ms)| {
        let (subject, details) = (
            Subject::Node(cx.name_of(node)),
            Details::Reported(Arc::new(fault.clone())),
        );
        let mut condition = Condition::new(subject, details).since(since_ms);
        condition.valid_for = fault.probe().map(Probe::limit);
        if fault.lacks_evidence() {
            condition.unknown()
        } else if fault.wording().is_warning() {
            condition.at_most(Severity::Warning)
        } else {
            condition
        }
    });
    conditions.collect()
}
