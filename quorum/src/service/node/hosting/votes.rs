//! The votes of the quorum disks as this node sees them, and the warning before a planned stop.

use crate::host::now;
use crate::service::node::Service;
use quorum_core::membership::Role;
use quorum_core::placement::{NoQuorum, Votes};
use quorum_core::views::DiskSet;
use std::net::SocketAddr;
use std::time::Duration;

impl Service {
    pub(in crate::service::node) fn votes(&self) -> Votes {
        let recorded = self.node.views().cluster.disks.clone();
        if self.hosting.own.is_none() {
            return recorded.map(Votes::new).unwrap_or_default();
        }
        let hosts = self.hosts();
        let set = recorded.unwrap_or_else(|| DiskSet::of(hosts.choice.layout().disks.clone()));
        // Only an owner keeps the record of unresponsive disks up to date.
        let has_owner = matches!(
            self.node.role(now()),
            Role::Owner { .. } | Role::Member { .. }
        );
        let mut votes = Votes::new(set.clone());
        for host in hosts.candidates() {
            let (disk, probes) = (&host.disk, &self.hosting.probes);
            let wwid = disk.place(self.hosting.cluster).wwid;
            let responds = probes.failure(disk.fingerprint, Duration::ZERO).is_none()
                && (!has_owner || set.responds(&wwid));
            let addresses = disk.addresses.iter().map(SocketAddr::ip).collect();
            votes.host(&wwid, &disk.host, addresses, responds);
        }
        votes
    }

    /// The missing majority, if switching this node off would take the other nodes' groups down.
    pub(in crate::service::node) fn depends_on(&self, node: &str) -> Option<NoQuorum> {
        let mut groups = self.node.views().groups.values();
        let runs_elsewhere = groups.any(|group| group.node().is_some_and(|on| on != node));
        self.votes().without(node).filter(|_| runs_elsewhere)
    }
}
