//! Counts the votes of the quorum disks as this node sees them, and warns if a planned stop would
//! lose quorum.

use crate::base::Context;
use crate::disks::hosting::Hosting;
use crate::disks::is_wwid;
use quorum_arbiter::host::now;
use quorum_core::arbitration::Mode;
use quorum_core::membership::Role;
use quorum_core::placement::{Gap, NoQuorum, Votes};
use quorum_core::views::{DiskPlace, DiskSet};
use quorum_net::hosted::DiskName;
use std::net::SocketAddr;
use std::time::Duration;

impl Hosting {
    pub(crate) fn votes(&self, cx: &Context) -> Votes {
        let mut votes = self.own_votes(cx);
        cx.node.node_facts(now()).record_members(&mut votes);
        votes
    }

    /// The hosted disks whose probes have failed for this long, each with the reason.
    pub(crate) fn unreached_hosted_disks(
        &self,
        cx: &Context,
        lasted: Duration,
    ) -> Vec<(Gap, String)> {
        if !self.is_in_use {
            return Vec::new();
        }
        let hosts = self.hosts(cx);
        let gaps = hosts.candidates().filter_map(|host| {
            self.probes.failure(host.disk.fingerprint, lasted)?;
            let port = host.disk.addresses.first()?.port();
            let why = format!("check that TCP port {port} is open between them, and check the MTU");
            Some((Gap::Disk(host.disk.place(self.cluster).wwid), why))
        });
        gaps.collect()
    }

    /// Returns the names of the nodes and witnesses that this node cannot reach.
    pub(crate) fn unreachable_machines(&self, cx: &Context) -> Vec<String> {
        let nodes = cx.node.others().filter(|other| !other.heard);
        let mut names: Vec<String> = nodes.map(|other| cx.name_of(other.node)).collect();
        if self.is_in_use && cx.node.uses_disk() {
            for host in self.hosts(cx).candidates() {
                let failure = self.probes.failure(host.disk.fingerprint, Duration::ZERO);
                names.extend(failure.map(|_| host.disk.host.clone()));
            }
        }
        names.sort();
        names.dedup();
        names
    }

    fn own_votes(&self, cx: &Context) -> Votes {
        if !self.is_in_use {
            return shared_set(cx).map(Votes::new).unwrap_or_default();
        }
        let recorded = cx.node.views().cluster.disks.clone();
        let hosts = self.hosts(cx);
        let set = recorded.unwrap_or_else(|| DiskSet::of(hosts.choice.layout().disks.clone()));
        // Only an owner keeps the record of unresponsive disks up to date.
        let has_owner = matches!(
            cx.node.role(now()),
            Role::Owner { .. } | Role::Member { .. }
        );
        let relies_on_owner = has_owner && !cx.node.uses_disk();
        let mut votes = Votes::new(set.clone());
        for host in hosts.candidates() {
            let (disk, probes) = (&host.disk, &self.probes);
            let wwid = disk.place(self.cluster).wwid;
            let is_reached = probes.failure(disk.fingerprint, Duration::ZERO).is_none();
            let responds = (is_reached || relies_on_owner) && (!has_owner || set.responds(&wwid));
            let addresses = disk.addresses.iter().map(SocketAddr::ip).collect();
            votes.record_host(&wwid, &disk.host, addresses, responds);
        }
        votes
    }

    /// Describes how switching `node` off would cause a loss of quorum. Returns `None` unless
    /// groups on other nodes would stop as a result.
    pub(crate) fn quorum_loss_without(&self, cx: &Context, node: &str) -> Option<NoQuorum> {
        let runs_elsewhere = cx.node.views().nodes_with_groups().any(|on| on != node);
        self.votes(cx)
            .quorum_loss_without(node)
            .filter(|_| runs_elsewhere)
    }
}

/// Returns the set of quorum disks. If the cluster has only ever had one shared disk, the set
/// contains just that disk.
pub(crate) fn shared_set(cx: &Context) -> Option<DiskSet> {
    let cluster = &cx.node.views().cluster;
    cluster.disks.clone().or_else(|| {
        let wwid = cluster.disk.clone().filter(|_| !cx.seat.without_disk)?;
        let place = DiskPlace::new(wwid, cx.seat.disk.clone(), cx.seat.log_bytes);
        Some(DiskSet::of(vec![place]))
    })
}

/// Returns the voting disks that are not hosted by a machine of the cluster.
pub(crate) fn shared_disks(cx: &Context) -> Vec<DiskPlace> {
    let set = shared_set(cx).unwrap_or_default();
    let shared = set
        .voters()
        .filter(|one| DiskName::parse(&one.name).is_none());
    // A disk without a world-wide name is recognised by its log, which SCSI-2 hides from members.
    let is_readable = cx.seat.mode() == Some(Mode::Persistent);
    let known = shared.filter(|one| is_wwid(&one.wwid) || is_readable);
    known.cloned().collect()
}

/// Returns the voting disks whose takeover a member rehearses. A hosted disk that does not respond
/// to the owner has a condition already.
pub(crate) fn rehearsed_disks(cx: &Context) -> Vec<DiskPlace> {
    let (set, mut disks) = (shared_set(cx).unwrap_or_default(), shared_disks(cx));
    let hosted = set
        .voters()
        .filter(|one| DiskName::parse(&one.name).is_some() && set.responds(&one.wwid));
    disks.extend(hosted.cloned());
    disks
}

/// Returns the quorum disks that no machine of the cluster hosts, spares included.
pub(crate) fn all_shared_disks(cx: &Context) -> Vec<DiskPlace> {
    let Some(set) = &cx.node.views().cluster.disks else {
        return shared_disks(cx);
    };
    set.all()
        .into_iter()
        .filter(|one| DiskName::parse(&one.name).is_none())
        .cloned()
        .collect()
}
