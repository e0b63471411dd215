//! Predicts how a network failure partitions the nodes, and which side gets the quorum disk.
//!
//! This module models the rules in `node/yielding.rs`. The simulator checks that the model matches
//! those rules.

use super::Facts;
use super::candidates::{may_run, side_can_run_groups};
use crate::database::Database;
use crate::views::{Group, Network, Node, Purpose};
use std::net::{IpAddr, SocketAddr};

/// The members of a cluster after a network failure. The failure affects either one node or all
/// nodes.
pub(super) struct Split<'a> {
    pub(super) database: &'a Database,
    pub(super) seen: &'a Facts,
    pub(super) network: &'a Network,
    pub(super) only: Option<&'a str>,
}

impl<'a> Split<'a> {
    /// Returns the candidates for owner after the failure. The first one that reaches enough quorum
    /// disks wins.
    pub(super) fn owner_candidates(&self) -> Vec<&'a Node> {
        let Some(owner) = self.database.views().nodes.get(&self.seen.owner) else {
            return Vec::new();
        };
        let (near, far): (Vec<_>, Vec<_>) = self
            .members()
            .partition(|one| self.are_connected(owner, one));
        let (mut better, mut others): (Vec<&Node>, Vec<&Node>) = far.iter().partition(|one| {
            let side = far
                .iter()
                .copied()
                .filter(|other| self.are_connected(one, other));
            self.owner_yields(owner, &near, one, &side.collect::<Vec<_>>())
        });
        // Nodes contend in the order of their numbers.
        better.sort_by_key(|node| node.number.0);
        others.sort_by_key(|node| node.number.0);
        // The owner's own side contends only if the owner loses its path to the disks.
        let mut rest = Vec::from_iter(
            near.into_iter()
                .filter(|one| one.name != owner.name && one.has_disk),
        );
        rest.sort_by_key(|node| node.number.0);
        better
            .into_iter()
            .chain([owner])
            .chain(others)
            .chain(rest)
            .collect()
    }

    /// Returns the members that `owner` would not reach.
    pub(super) fn members_unreachable_from(&self, owner: &Node) -> Vec<&'a Node> {
        self.members()
            .filter(|one| !self.are_connected(owner, one))
            .collect()
    }

    /// Returns whether `node` would still reach `machine`, which is a witness or another machine
    /// that is not a node.
    pub(super) fn reaches(&self, node: &Node, machine: &[IpAddr]) -> bool {
        let is_elsewhere = |address: &IpAddr| !self.network.prefix.has(*address);
        !self.is_affected(node) || self.has_link(node) && machine.iter().any(is_elsewhere)
    }

    /// Returns whether `node` would keep a path to the shared disk with this name. Only the name of
    /// an `iscsi://` disk shows which networks it needs.
    pub(super) fn reaches_shared_disk(&self, node: &Node, disk: &str) -> bool {
        let Some(portals) = portals(disk) else {
            return true;
        };
        let is_spared = self.only.is_some_and(|only| only != node.name);
        is_spared
            || portals
                .iter()
                .any(|portal| !self.network.prefix.has(*portal))
    }

    /// Returns whether the two nodes would still reach each other.
    pub(super) fn are_connected(&self, one: &Node, other: &Node) -> bool {
        if one.name == other.name || !self.is_affected(one) && !self.is_affected(other) {
            return true;
        }
        // Unnamed networks may be the same network.
        let others = self.working_networks(other);
        let mut networks = self.working_networks(one).into_iter();
        networks.any(|network| others.contains(&network))
    }

    fn members(&self) -> impl Iterator<Item = &'a Node> {
        let nodes = self.database.views().nodes.values();
        nodes.filter(|node| self.seen.is_member(&node.name))
    }

    fn owner_yields(&self, owner: &Node, near: &[&Node], challenger: &Node, far: &[&Node]) -> bool {
        if !self.has_link(challenger) {
            return false;
        }
        let cluster = &self.database.views().cluster;
        let has_marks = cluster.mode.as_deref() != Some("scsi2");
        let is_outvoted = self.has_majority(far) && !self.has_majority(near);
        !self.has_link(owner)
            || has_marks
                && self.side_can_run_groups(far)
                && (is_outvoted || !self.side_can_run_groups(near))
    }

    fn has_majority(&self, side: &[&Node]) -> bool {
        let nodes = self.database.views().nodes.values();
        side.len() * 2 > nodes.filter(|node| !node.evicted).count()
    }

    fn side_can_run_groups(&self, side: &[&Node]) -> bool {
        side_can_run_groups(self.database.views(), side, |group: &Group| {
            let may_run = |node: &&Node| may_run(self.database, self.seen, group, node);
            side.iter().any(may_run)
        })
    }

    /// Returns whether the node loses one of its own addresses.
    fn is_affected(&self, node: &Node) -> bool {
        self.only.is_none_or(|only| only == node.name)
            && node.ips().any(|address| self.network.prefix.has(address))
    }

    /// Returns whether `network` would work for the node. `None` means an unnamed network.
    fn network_works_for(&self, node: &Node, network: Option<&Network>) -> bool {
        network.is_none_or(|network| {
            let seen = self.seen.nodes.get(&node.name);
            let has_failed =
                seen.is_some_and(|seen| seen.faults.networks.contains_key(&network.name));
            let fails = network.name == self.network.name && self.is_affected(node);
            !has_failed && !fails
        })
    }

    /// Returns whether the node would be reachable on any network. Every node is assumed to be on
    /// the client-only networks.
    fn has_link(&self, node: &Node) -> bool {
        let views = self.database.views();
        let own = node.ips().map(|address| views.network_of(address));
        let networks = views.networks.values();
        let for_clients = networks.filter(|network| network.purpose == Purpose::Clients);
        let mut networks = own.chain(for_clients.map(Some));
        networks.any(|network| self.network_works_for(node, network))
    }

    /// Returns the networks on which the node could still communicate with other nodes.
    fn working_networks(&self, node: &Node) -> Vec<Option<&'a str>> {
        let views = self.database.views();
        let used = node.ips().filter(|address| views.serves_cluster(*address));
        let networks = used.map(|address| views.network_of(address));
        let working = networks.filter(|network| self.network_works_for(node, *network));
        working
            .map(|network| Some(network?.name.as_str()))
            .collect()
    }
}

/// Returns the addresses of an `iscsi://` disk's portals, unless one is given by its host name.
fn portals(disk: &str) -> Option<Vec<IpAddr>> {
    let authority = disk.strip_prefix("iscsi://")?.split('/').next()?;
    let address = |portal: &str| match portal.parse::<SocketAddr>() {
        Ok(with_port) => Some(with_port.ip()),
        Err(_) => portal.trim_matches(['[', ']']).parse().ok(),
    };
    authority
        .rsplit('@')
        .next()?
        .split(',')
        .map(address)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::portals;

    #[test]
    fn portals_are_known_only_if_all_are_addresses() {
        let found = portals("iscsi://anna@192.0.2.7:3260,[fd00::7],[fd00::8]:1/iqn.a:b/0");
        let expected: [std::net::IpAddr; 3] =
            ["192.0.2.7", "fd00::7", "fd00::8"].map(|one| one.parse().unwrap());
        assert_eq!(found.unwrap(), expected);
        assert_eq!(portals("iscsi://192.0.2.7,array/iqn.a:b/0"), None);
        assert_eq!(portals("/dev/sdb"), None);
    }
}
