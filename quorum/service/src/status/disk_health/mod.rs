//! Shares each node's faults in using the quorum disks: lost paths, and a log that it cannot write.
//!
//! A node sends its [`Report`] directly to every peer when the report changes, and on each new
//! connection. The report therefore needs no owner and no log, and a healthy cluster sends none.
//! Older programs ignore it. It informs operators only: no decision depends on it.

mod fault;
mod known_paths;
mod monitor;
mod verdict;

use super::health::{Kind, Problem};
use crate::disks::Disks;
use crate::disks::gaps::all_shared_disks;
use crate::queries::question::Question;
use crate::runtime::Context;
use fault::{Condition, Fault};
use monitor::PathMonitor;
use quorum_api::documents::Finding;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::disks::internal::write_failure;
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_core::node::Message;
use scsi::disk::internal::Attentions;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum number of faults that are kept from one report.
const FAULTS_MAX: usize = 128;

/// Maximum number of faults that `status` lists. A lost fabric affects every node.
const LISTED_MAX: usize = 20;

/// The faults of one incarnation of a node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    incarnation: u64,
    /// A sequence number, because a new connection can overtake the previous one.
    number: u64,
    faults: Vec<Fault>,
}

/// This node's probes, and the reports of all nodes.
#[derive(Default)]
pub(crate) struct DiskHealth {
    next_poll: Instant,
    /// The monitors of the shared disks, by world-wide name.
    monitors: BTreeMap<String, PathMonitor>,
    reports: BTreeMap<NodeNumber, Report>,
    /// The peers that have been sent this node's current report.
    informed: BTreeSet<NodeNumber>,
}

impl DiskHealth {
    pub(crate) fn on_reconnected(&mut self, peer: NodeNumber) {
        self.informed.remove(&peer);
    }
}

/// Updates this node's report, and sends it to the peers that lack it.
pub(crate) fn poll(cx: &mut Context, disks: &Disks) {
    if now() < cx.disk_health.next_poll {
        return;
    }
    cx.disk_health.next_poll = now() + POLL_INTERVAL;
    let mut faults = Vec::from_iter(log_fault(cx));
    faults.extend(path_faults(cx, disks));
    faults.truncate(FAULTS_MAX);
    let last = cx.disk_health.reports.get(&cx.me);
    if faults != last.map_or(&[][..], |last| &last.faults)
        && let Some(state) = cx.node.states().get(&cx.me)
    {
        let report = Report {
            incarnation: state.life.0,
            number: last.map_or(0, |last| last.number + 1),
            faults,
        };
        on_report(cx, cx.me, report);
        cx.disk_health.informed.clear();
    }
    publish(cx);
}

fn log_fault(cx: &Context) -> Option<Fault> {
    let failure = quorum_core::wire::to_bytes(write_failure(&cx.node)?);
    Some(Fault {
        disk: None,
        condition: Condition::CannotWrite { failure },
    })
}

fn path_faults(cx: &mut Context, disks: &Disks) -> Vec<Fault> {
    let mut before = std::mem::take(&mut cx.disk_health.monitors);
    if !cx.node.views().uses_disk(&cx.seat.own_name) || cx.node.has_left() {
        return Vec::new();
    }
    // SCSI-2 arbitration must see every reset, and a member can begin to contend at any time.
    let attentions = match cx.node.role(now()) {
        _ if cx.seat.mode() != Some(Mode::Persistent) => Attentions::Keep,
        Role::Member { .. } => Attentions::MayClear,
        Role::Owner { .. } | Role::Orphan | Role::Seeking => Attentions::KeepOnUsablePaths,
    };
    let mut faults = Vec::new();
    for place in all_shared_disks(cx) {
        let mut monitor = before
            .remove(&place.wwid)
            .unwrap_or_else(PathMonitor::start);
        let conditions = monitor.poll(now(), || (disks.finder(cx), place.clone(), attentions));
        faults.extend(conditions.into_iter().map(|condition| Fault {
            disk: Some(place.wwid.clone()),
            condition,
        }));
        cx.disk_health.monitors.insert(place.wwid, monitor);
    }
    faults
}

fn publish(cx: &mut Context) {
    let DiskHealth {
        reports, informed, ..
    } = &mut cx.disk_health;
    let Some(report) = reports.get(&cx.me) else {
        return;
    };
    let peers = cx.node.others().map(|peer| peer.node);
    let due: Vec<_> = peers.filter(|peer| informed.insert(*peer)).collect();
    if !due.is_empty() {
        let report = report.clone();
        let question = serde_json::to_vec(&Question::DiskHealth { report }).unwrap_or_default();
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
    report.faults.truncate(FAULTS_MAX);
    let last = cx.disk_health.reports.get(&from);
    let before = match last.filter(|last| last.incarnation == report.incarnation) {
        Some(last) if last.number >= report.number => return,
        Some(last) => &last.faults[..],
        None => &[],
    };
    let node = cx.name_of(from);
    for ended in before.iter().filter(|one| !one.is_among(&report.faults)) {
        // A stalled probe says nothing about a path.
        if !report
            .faults
            .iter()
            .any(|one| one.condition == Condition::ProbeStalled)
        {
            cx.journal.log_event(ended.end_event(&node));
        }
    }
    for begun in report.faults.iter().filter(|one| !one.is_among(before)) {
        cx.journal.log_event(begun.event(&node));
    }
    cx.disk_health.reports.insert(from, report);
}

/// Returns the faults of the nodes that are running, each with its node's name.
fn current_faults(cx: &Context) -> impl Iterator<Item = (String, &Fault)> {
    let reports = cx.disk_health.reports.iter().filter(|(node, report)| {
        **node == cx.me
            || cx.node.peer(**node).is_some_and(|peer| {
                peer.is_there && peer.life.is_some_and(|life| life.0 == report.incarnation)
            })
    });
    reports.flat_map(move |(node, report)| {
        report
            .faults
            .iter()
            .map(move |one| (cx.name_of(*node), one))
    })
}

/// Returns the problems for `status`.
pub(crate) fn problems(cx: &Context) -> Vec<Problem> {
    let mut faults: Vec<_> = current_faults(cx).collect();
    faults.sort_by_key(|(_, fault)| fault.condition.path().is_some());
    let listed = faults.iter().take(LISTED_MAX);
    let mut problems: Vec<_> = listed
        .map(|(node, fault)| Kind::Other.with(fault.describe(node)))
        .collect();
    if faults.len() > LISTED_MAX {
        let text = format!(
            "the quorum disks have {} faults in all: qctl cluster check lists them",
            faults.len()
        );
        problems.push(Kind::Other.with(text));
    }
    problems
}

/// Returns the findings for `cluster check`.
pub(crate) fn findings(cx: &Context) -> Vec<Finding> {
    let findings = current_faults(cx).map(|(node, fault)| Finding {
        about: "disk".to_owned(),
        good: false,
        text: fault.describe(&node),
        next: Some(fault.next_step(&node)),
    });
    findings.collect()
}
