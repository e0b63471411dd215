//! Checks that this member can reach what it would need as the owner: the quorum disks and the
//! other members.
//!
//! The node publishes each unreachable disk or member in its state, as a *gap*. Every node can then
//! take gaps into account in `status`, in forecasts, and when choosing the next owner.

use super::certificate::HttpsFault;
use super::disk_health::DiskHealth;
use super::standby::{CheckedDisks, StandbyProbes};
use super::timer_runs::TimerRuns;
use crate::base::Context;
use crate::base::conditions::reported::standby::Readiness;
use crate::base::evidence::Probes;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Scheduled, Topics, Wait};
use crate::disks::Disks;
use crate::disks::hosting::Hosting;
use crate::groups::strays::Strays;
use crate::membership::links::Links;
use crate::membership::references::ReferenceProber;
use crate::power::FenceAgents;
use crate::probes::missing_mounts::MountCheck;
use crate::probes::overdue::OverdueProbes;
use crate::probes::state_directory::Watcher;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_core::node::Findings;
use quorum_core::placement::Gap;
use quorum_core::verdict::{REPORT_GAP_AFTER, unreached_members};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// Shortest interval between two runs, each of which visits every member.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// Limits the size of the node's state.
const DOUBTS_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct ReachabilityGaps {
    /// The unreachable members, each with the time at which it became unreachable.
    unreached: BTreeMap<NodeNumber, Instant>,
    standby: StandbyProbes,
    findings: Findings,
    state_directory: Watcher,
    mounts: MountCheck,
    timer_runs: TimerRuns,
    /// The groups for which this node asks to be tried last, because a rehearsal has failed.
    doubts: Vec<(Gap, String)>,
    references: ReferenceProber,
}

impl ReachabilityGaps {
    pub(crate) fn start(
        probes: &Probes,
        state_directory: &std::path::Path,
    ) -> std::io::Result<Self> {
        Ok(Self {
            state_directory: Watcher::start(probes, state_directory.to_owned())?,
            ..Self::default()
        })
    }

    /// Publishes the failed rehearsals: as conditions, and as gaps for the planner.
    pub(crate) fn report_rehearsals(&mut self, cx: &mut Context, found: &Readiness) {
        let gap = |group: &String| {
            (
                Gap::UncheckedGroup(group.clone()),
                "a rehearsal has failed".to_owned(),
            )
        };
        self.doubts = found.faults.keys().take(DOUBTS_MAX).map(gap).collect();
        let faults = found
            .faults
            .values()
            .filter(|one| !found.idle.contains(&one.group));
        cx.node_faults.set(
            Reporter::Rehearsals,
            faults.cloned().map(NodeFault::Standby),
        );
    }

    pub(crate) fn on_self_check(&mut self, cx: &Context, disks: &Disks, found: &CheckedDisks) {
        self.standby.on_self_check(cx, disks, found);
    }

    /// Returns the node's findings, except those about its interfaces.
    pub(crate) const fn findings(&self) -> &Findings {
        &self.findings
    }
}

/// The parts from which the gaps are collected.
pub(crate) struct GapSources<'a> {
    pub(crate) disks: &'a Disks,
    pub(crate) disk_health: &'a DiskHealth,
    pub(crate) hosting: &'a Hosting,
    pub(crate) fence_agents: &'a FenceAgents,
    pub(crate) strays: &'a Strays,
    pub(crate) overdue: &'a OverdueProbes,
    pub(crate) https_fault: &'a dyn Fn() -> Option<HttpsFault>,
}

impl Part for ReachabilityGaps {
    type Uses<'a> = (GapSources<'a>, &'a mut Scheduled<Links>);

    /// Updates the node's gaps. Only members report the disks and members that they cannot reach.
    fn handle(&mut self, cx: &mut Context, (sources, links): Self::Uses<'_>, wait: &mut Wait<'_>) {
        wait.on(Topics::CLUSTER | Topics::GAPS | Topics::HOSTS);
        wait.at_most_every(RUN_INTERVAL_MIN);
        if self.references.poll(cx, wait) {
            self.findings.references = self.references.reports();
            links.update_networks(cx, &self.findings);
        }
        let mut found = BTreeMap::from_iter(self.state_directory.gap(wait));
        let https = (sources.https_fault)();
        let is_https_down = matches!(https, Some(HttpsFault::NotServed(_)));
        found.extend(https.map(|fault| (Gap::Certificate, fault.into_text())));
        found.extend(sources.fence_agents.gaps.iter().cloned());
        found.extend(self.mounts.poll(cx, wait));
        found.extend(sources.strays.gaps.iter().cloned());
        found.extend(self.doubts.iter().cloned());
        found.extend(sources.overdue.gaps());
        if let Role::Member { .. } = cx.node.role(now()) {
            found.extend(self.peer_gaps(cx, wait));
            found.extend(sources.hosting.unreached_hosted_disks(cx, REPORT_GAP_AFTER));
        } else {
            self.unreached.clear();
        }
        let mut findings = Findings {
            references: self.findings.references.clone(),
            gaps: found,
            is_https_down,
            timer_runs: self.timer_runs.poll(cx, wait),
            ..Findings::default()
        };
        self.standby.poll(cx, sources.disks, wait, &mut findings);
        sources.disk_health.add_findings(&mut findings);
        if findings != self.findings {
            self.findings = findings;
            links.has_unreported_change = true;
        }
    }
}

impl ReachabilityGaps {
    fn peer_gaps(&mut self, cx: &Context, wait: &mut Wait<'_>) -> Vec<(Gap, String)> {
        let (at, before) = (now(), std::mem::take(&mut self.unreached));
        let mut gaps = Vec::new();
        for node in unreached_members(&cx.node, at) {
            let has_heartbeats = cx.node.peer(node.number).is_some_and(|peer| peer.has_link);
            let since = before.get(&node.number).copied().unwrap_or(at);
            self.unreached.insert(node.number, since);
            let address = node.addresses.first().and_then(|text| text.parse().ok());
            if let Some(address) = address.filter(|_| wait.has_passed(since + REPORT_GAP_AFTER)) {
                let port = SocketAddr::port(&address).saturating_add(u16::from(has_heartbeats));
                let why = format!("check that UDP port {port} is open between them");
                gaps.push((Gap::Node(node.name.clone()), why));
            }
        }
        gaps
    }
}
