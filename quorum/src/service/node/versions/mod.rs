//! Which programs the machines run, and `qctl cluster upgrade`.
//!
//! A node's protocol level comes with each of its datagrams. Its version and its groups under an
//! old monitor come in a [`Report`], which it sends when that changes and on each new connection.
//! A witness returns its version to each probe.

mod summary;

use super::Service;
use super::peer_query::Question;
use crate::service::admin::{Ask, Problem};
use crate::service::comms::Guest;
use crate::service::documents::{MachineVersion, Versions};
use crate::service::requests::UpgradeCluster;
use crate::service::version::{Build, WithBuild};
use quorum_core::change::{Verb, code};
use quorum_core::ids::{Life, NodeNumber};
use quorum_core::level::Level;
use quorum_core::node::Message;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a node reports about its program.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    build: Build,
    old_monitor_groups: BTreeSet<String>,
}

/// The fields of a request to join that do not matter here.
#[derive(Deserialize)]
struct AnyRequest {}

/// This node's report and those of its peers.
#[derive(Debug)]
pub(super) struct Reports {
    own: Report,
    peers: BTreeMap<NodeNumber, Report>,
    /// The peers that have the current `own`, each with the incarnation that received it.
    sent: BTreeMap<NodeNumber, Life>,
}

impl Reports {
    pub(super) fn new() -> Self {
        Self {
            own: Report {
                build: Build::own(),
                old_monitor_groups: BTreeSet::new(),
            },
            peers: BTreeMap::new(),
            sent: BTreeMap::new(),
        }
    }

    pub(super) fn set_old_monitor_groups(&mut self, groups: BTreeSet<String>) {
        self.own.old_monitor_groups = groups;
        self.sent.clear();
    }

    /// Schedules the report to be resent, because the previous connection to this peer may have
    /// lost it.
    pub(super) fn reconnected(&mut self, peer: NodeNumber) {
        self.sent.remove(&peer);
    }

    pub(super) fn receive(&mut self, peer: NodeNumber, mut report: Report) {
        report.build = report.build.checked();
        self.peers.insert(peer, report);
    }
}

impl Service {
    /// Sends this node's report to a peer whose heartbeat has just arrived, unless the peer already
    /// has the report or would not understand it.
    pub(super) fn report_version(&mut self, peer: NodeNumber, incarnation: Life, level: Level) {
        if level < Level::TWO {
            self.versions.peers.remove(&peer);
        } else if self.versions.sent.insert(peer, incarnation) != Some(incarnation) {
            let report = self.versions.own.clone();
            let question = serde_json::to_vec(&Question::Version { report }).unwrap_or_default();
            let ticket = 0;
            self.send(&[peer], &Message::Question { ticket, question });
        }
    }

    pub(super) fn versions(&self) -> Versions {
        let views = self.node.views();
        let heard = self.node.others().filter(|other| other.heard);
        let heard: BTreeSet<NodeNumber> = heard.map(|other| other.node).collect();
        let nodes = views.nodes.values().filter(|node| !node.evicted);
        let nodes = nodes.map(|node| {
            let is_me = node.number == self.me;
            let own = is_me.then_some(&self.versions.own);
            let report = own.or(self.versions.peers.get(&node.number));
            let report = report.cloned().unwrap_or_default();
            let runs_there = |name: &String| {
                let group = views.groups.get(name);
                group.is_some_and(|group| group.node() == Some(&node.name))
            };
            let groups = report.old_monitor_groups.into_iter();
            MachineVersion {
                name: node.name.clone(),
                is_witness: false,
                reachable: is_me || heard.contains(&node.number),
                level: self.node.level_of(node.number).map(Level::number),
                version: report.build.version,
                commit: report.build.commit,
                old_monitor_groups: groups.filter(runs_there).collect(),
            }
        });
        let machines = nodes.chain(self.witness_versions()).collect();
        summary::of(Level::new(views.cluster.level), machines)
    }

    /// A problem for each node whose program is below the cluster's level.
    pub(super) fn version_problems(&self) -> Vec<String> {
        let views = self.node.views();
        let level = Level::new(views.cluster.level);
        let nodes = views.nodes.values().filter(|node| !node.evicted);
        let troubles = nodes.filter_map(|node| {
            self.node.level_of(node.number).filter(|own| *own < level)?;
            Some(format!(
                "{} runs a qctl below the cluster's protocol level {level}, and is shut out until \
                 it is upgraded",
                node.name
            ))
        });
        troubles.collect()
    }

    /// Returns the change that `cluster upgrade` asks for, or `None` for any other request. The
    /// owner checks the nodes again, but only this check covers the witnesses and an owner of level
    /// 1.
    pub(super) fn level_change(&self, ask: &Ask) -> Option<Result<Verb, Problem>> {
        ask.is::<UpgradeCluster>().then(|| {
            let request: UpgradeCluster = ask.read()?;
            let level = Level::NEWEST;
            if self.node.views().cluster.has_level(level) {
                return Ok(Verb::RaiseLevel { level });
            }
            if let Some(obstacle) = summary::obstacle(&self.versions().machines) {
                return Err(Problem::new(code::REFUSED, obstacle.text, obstacle.next));
            }
            if !request.yes && !super::dry_run::is_validation_only(ask) {
                let what = format!("raising the protocol level to {level} cannot be undone");
                let next = "qctl cluster upgrade --yes";
                return Err(Problem::new(code::REFUSED, what, next));
            }
            Ok(Verb::RaiseLevel { level })
        })
    }

    /// Refuses a machine that wants to join with a program below the cluster's level. Any other
    /// machine is returned.
    pub(super) fn refuse_if_too_old(&self, joiner: Guest) -> Option<Guest> {
        let level = Level::new(self.node.views().cluster.level);
        let request = serde_json::from_slice::<WithBuild<AnyRequest>>(joiner.request());
        if request.is_ok_and(|request| request.build.level() < level) {
            joiner.refuse(&format!(
                "{} is at protocol level {level}, which this machine's qctl does not know. \
                 Install qctl {} here, and use a new invitation",
                self.seat.name,
                env!("CARGO_PKG_VERSION")
            ));
            return None;
        }
        Some(joiner)
    }
}
