//! Tracks which qctl version each machine runs, and implements `qctl cluster upgrade`.
//!
//! Every datagram carries its sender's protocol level. A [`Report`] carries the node's version and
//! lists the groups that run under an old monitor. The node sends the report whenever it changes,
//! and on each new connection. A witness includes its version in each probe reply.

mod summary;

use crate::base::Context;
use crate::base::changes::ParsedChange;
use crate::base::client::Ask;
use crate::base::event_text::trouble_event;
use crate::base::schedule::{Part, Topics, Wait};
use crate::disks::hosting::Hosting;
use quorum_api::admin::Problem;
use quorum_api::documents::{MachineVersion, Versions};
use quorum_api::extensible::Fields;
use quorum_api::requests::UpgradeCluster;
use quorum_arbiter::host::now;
use quorum_core::Step;
use quorum_core::change::{Verb, code};
use quorum_core::ids::{Incarnation, NodeNumber};
use quorum_core::level::Level;
use quorum_core::level_migration;
use quorum_core::verdict::{Condition, NodeDetails};
use quorum_net::comms::InvitedJoiner;
use quorum_net::version::{Build, WithBuild};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::Duration;

/// Shortest interval between two runs, each of which visits every peer.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(90);

/// What a node reports about its program.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    build: Build,
    old_monitor_groups: BTreeSet<String>,
}

/// Accepts any join request, ignoring the fields that are irrelevant here.
#[derive(Deserialize)]
struct AnyRequest {}

/// This node's report and those of its peers.
#[derive(Debug)]
pub(crate) struct Reports {
    own: Report,
    peers: BTreeMap<NodeNumber, Report>,
    /// The peers that have this node's current version report (`own`), each with the incarnation
    /// that received the report.
    sent: BTreeMap<NodeNumber, Incarnation>,
}

/// The sender's version.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(tag = "question", rename = "version")]
pub(crate) struct Notification {
    pub(crate) report: Report,
}

impl Reports {
    pub(crate) fn new() -> Self {
        Self {
            own: Report {
                build: Build::own(),
                old_monitor_groups: BTreeSet::new(),
            },
            peers: BTreeMap::new(),
            sent: BTreeMap::new(),
        }
    }

    pub(crate) fn set_old_monitor_groups(&mut self, groups: BTreeSet<String>) {
        self.own.old_monitor_groups = groups;
        self.sent.clear();
    }

    /// Schedules this node's version report to be resent, because the previous connection to this
    /// peer may have lost it.
    pub(crate) fn on_reconnected(&mut self, peer: NodeNumber) {
        self.sent.remove(&peer);
    }

    pub(crate) fn receive(&mut self, peer: NodeNumber, mut report: Report) {
        report.build = report.build.checked();
        self.peers.insert(peer, report);
    }

    /// Sends this node's version report to a peer whose heartbeat has just arrived. Skips a peer
    /// that already has the report, or whose program is too old.
    pub(super) fn report_version(
        &mut self,
        cx: &mut Context,
        peer: NodeNumber,
        incarnation: Incarnation,
        level: Level,
    ) {
        if level < Level::OLDEST {
            self.peers.remove(&peer);
        } else if self.sent.insert(peer, incarnation) != Some(incarnation) {
            let report = self.own.clone();
            cx.notify(&[peer], &Notification { report });
        }
    }

    pub(crate) fn document(&self, cx: &Context, hosting: &Hosting) -> Versions {
        let views = cx.node.views();
        let heard = cx.node.others().filter(|other| other.heard);
        let heard: BTreeSet<NodeNumber> = heard.map(|other| other.node).collect();
        let nodes = views.nodes.values().filter(|node| !node.evicted);
        let nodes = nodes.map(|node| {
            let is_me = node.number == cx.me;
            let own = is_me.then_some(&self.own);
            let report = own.or(self.peers.get(&node.number));
            let report = report.cloned().unwrap_or_default();
            let runs_there = |name: &String| {
                let group = views.groups.get(name);
                group.is_some_and(|group| group.node() == Some(&node.name))
            };
            let groups = report.old_monitor_groups.into_iter();
            MachineVersion::from(Fields::<MachineVersion> {
                name: node.name.clone(),
                is_witness: false,
                reachable: is_me || heard.contains(&node.number),
                level: cx.node.level_of(node.number).map(Level::number),
                version: report.build.version,
                commit: report.build.commit,
                old_monitor_groups: groups.filter(runs_there).collect(),
            })
        });
        let machines = nodes.chain(hosting.witness_versions(cx)).collect();
        let mut versions = summary::summarize_versions(Level::new(views.cluster.level), machines);
        if cx.is_shut_out() {
            // This machine's replica is outdated, and it cannot upgrade the cluster.
            versions.notes.clear();
        }
        versions
    }

    /// Returns the change that raises the protocol level, if every machine supports that level.
    pub(crate) fn level_change(&self, cx: &Context, hosting: &Hosting, ask: &Ask) -> ParsedChange {
        let request: UpgradeCluster = ask.read()?;
        let level = Level::NEWEST;
        if cx.node.views().cluster.has_level(level) {
            return Ok((Verb::RaiseLevel { level }, None));
        }
        if let Some(problem) = upgrade_blocker(&self.document(cx, hosting)) {
            return Err(problem);
        }
        if !request.yes && !crate::base::client::is_validation_only(ask) {
            let what = format!("raising the protocol level to {level} cannot be undone");
            let next = Step::upgrade_cluster_confirmed();
            return Err(Problem::new(code::REFUSED, what, next).needing_consent());
        }
        Ok((Verb::RaiseLevel { level }, None))
    }
}

/// Ends the service if its cluster still runs below the oldest supported protocol level.
pub(crate) fn stop_in_earlier_cluster(cx: &mut Context) {
    let Some(node) = cx
        .node
        .node_of_earlier_cluster(now())
        .filter(|_| !cx.exit.requested)
    else {
        return;
    };
    let text = format!(
        "the service stops, because {} still runs protocol level {}, which this qctl does not \
         support. Next: {}",
        cx.name_of(node),
        cx.node.views().cluster.level,
        level_migration::next_step()
    );
    // `qctl events` needs a running service.
    let _closed = writeln!(std::io::stderr(), "error: {text}");
    cx.journal.log_event(trouble_event("version", text));
    cx.exit.requested = true;
}

/// Returns a refusal if some machine may not support the newest protocol level.
pub(crate) fn upgrade_blocker(versions: &Versions) -> Option<Problem> {
    let obstacle = summary::upgrade_blocker_note(&versions.machines)?;
    Some(Problem::new(code::REFUSED, obstacle.text, obstacle.next))
}

impl Part for Reports {
    type Uses<'a> = ();

    /// Sends this node's version report to the peers that lack it and send no regular heartbeats.
    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        wait.on(Topics::PEERS | Topics::STANDING);
        wait.at_most_every(RUN_INTERVAL_MIN);
        if !cx.node.relies_on_rosters() {
            return;
        }
        let due = cx
            .node
            .others()
            .filter(|peer| peer.heard && !self.sent.contains_key(&peer.node));
        let due = due
            .filter_map(|peer| Some((peer.node, peer.incarnation?, cx.node.level_of(peer.node)?)));
        for (peer, incarnation, level) in due.collect::<Vec<_>>() {
            self.report_version(cx, peer, incarnation, level);
        }
    }
}

/// Returns a condition for each node whose version does not support the cluster's protocol level.
pub(crate) fn conditions(cx: &Context) -> impl Iterator<Item = Condition> {
    let level = cx.node.views().cluster.level;
    let nodes = cx.node.views().nodes.values().filter(|node| !node.evicted);
    nodes.filter_map(move |node| {
        let is_too_old = cx.node.level_of(node.number)? < Level::new(level);
        is_too_old.then(|| NodeDetails::TooOld { level }.about(&node.name))
    })
}

/// Rejects a joiner whose program does not support the cluster's protocol level. Any other joiner
/// is returned to the caller, with its level set.
pub(crate) fn refuse_if_too_old(cx: &Context, mut joiner: InvitedJoiner) -> Option<InvitedJoiner> {
    let level = Level::new(cx.node.views().cluster.level).max(Level::OLDEST);
    let request = serde_json::from_slice::<WithBuild<AnyRequest>>(joiner.request());
    let its_level = request.ok().map(|request| request.build.level());
    joiner.set_level(its_level.unwrap_or(Level::OLDEST));
    if its_level.is_some_and(|its_level| its_level < level) {
        joiner.refuse(format!(
            "{} is at protocol level {level}, which this machine's qctl does not support. \
             Install qctl {} here, and use a new invitation",
            cx.seat.name,
            env!("CARGO_PKG_VERSION")
        ));
        return None;
    }
    Some(joiner)
}
