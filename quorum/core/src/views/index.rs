//! A reverse index of references between objects. With it, validating a change examines only the
//! objects that the change can affect, even in a large database.

use super::exclusive::ExclusiveObject;
use super::subsets::Subsets;
use super::{Group, Node, Size};
use crate::SharedMap;
use std::net::{IpAddr, SocketAddr};

/// The target of a group's reference.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ReferenceTarget {
    /// A group that starts before the referring group.
    After(String),
    /// A group that the referring group avoids.
    Apart(String),
    /// A group with which the referring group is colocated.
    With(String),
    /// A preferred or allowed node.
    Node(String),
    /// A network whose references the referring group should reach.
    Network(String),
    /// An object that one of the referring group's resources uses exclusively.
    Exclusive(ExclusiveObject),
}

/// The holder of an IP address. Nodes sort first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum AddressHolder {
    /// A node, by name.
    Node(String),
    /// A resource, by group name and resource name.
    Resource(String, String),
}

/// The load that groups put on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Load {
    pub(crate) size: Size,
    /// Number of ongoing migrations from or to the node.
    pub(crate) migrations: usize,
}

/// An index of references between objects, and of address holders.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Index {
    /// Pairs of a referenced object and a group that refers to it.
    references: SharedMap<(ReferenceTarget, String), ()>,
    holders: SharedMap<(IpAddr, AddressHolder), ()>,
    /// How many groups each node has.
    counts: SharedMap<String, usize>,
    loads: SharedMap<String, Load>,
    pub(super) subsets: Subsets,
}

impl Index {
    /// Returns the groups that refer to `named`.
    pub(crate) fn referrers(&self, named: &ReferenceTarget) -> impl Iterator<Item = &str> {
        let first = (named.clone(), String::new());
        let naming = self.references.range_from(&first).map(|(entry, ())| entry);
        let naming = naming.take_while(move |(one, _)| *one == first.0);
        naming.map(|(_, group)| group.as_str())
    }

    /// Returns the number of groups assigned to `node`.
    pub(crate) fn group_count_on(&self, node: &str) -> usize {
        self.counts.get(node).copied().unwrap_or_default()
    }

    /// Returns the nodes to which any group is assigned.
    pub(crate) fn nodes_with_groups(&self) -> impl Iterator<Item = &String> {
        self.counts.keys()
    }

    /// Returns the load that groups put on `node`.
    pub(crate) fn load(&self, node: &str) -> Load {
        self.loads.get(node).copied().unwrap_or_default()
    }

    fn update_load(&mut self, group: &Group, is_present: bool) {
        let migrations = usize::from(group.migration_copy_node().is_some());
        for node in group.node().into_iter().chain(group.migration_copy_node()) {
            let mut load = self.load(node);
            if is_present {
                load.size = load.size.plus(group.size);
                load.migrations += migrations;
            } else {
                load.size = load.size.minus(group.size);
                load.migrations -= migrations;
            }
            if load == Load::default() {
                self.loads.remove(node);
            } else {
                self.loads.insert(node.to_owned(), load);
            }
        }
    }

    /// Returns the holders of `address`, excluding groups that are being deleted.
    pub(crate) fn holders(&self, address: IpAddr) -> impl Iterator<Item = &AddressHolder> {
        let all = self.holders_from(address);
        let there = all.take_while(move |(one, _)| *one == address);
        there.map(|(_, holder)| holder)
    }

    /// Returns every address from `first` upwards, once for each holder.
    pub(crate) fn holders_from(
        &self,
        first: IpAddr,
    ) -> impl Iterator<Item = (IpAddr, &AddressHolder)> {
        let first = (first, AddressHolder::Node(String::new()));
        let all = self.holders.range_from(&first);
        all.map(|((address, holder), ())| (*address, holder))
    }

    /// Adds a group to the index, or removes it.
    pub(super) fn update_group(&mut self, group: &Group, is_present: bool) {
        let after = group.predecessors().cloned().map(ReferenceTarget::After);
        let apart = group.apart.iter().cloned().map(ReferenceTarget::Apart);
        let apart = apart.chain(group.with.iter().cloned().map(ReferenceTarget::With));
        let nodes = group.prefer.iter().chain(&group.only).cloned();
        for named in after.chain(apart).chain(nodes.map(ReferenceTarget::Node)) {
            let entry = (named, group.name.clone());
            insert_or_remove(&mut self.references, entry, is_present);
        }
        for network in &group.reaches {
            let entry = (
                ReferenceTarget::Network(network.clone()),
                group.name.clone(),
            );
            insert_or_remove(&mut self.references, entry, is_present);
        }
        self.update_load(group, is_present);
        self.subsets.update(group, is_present);
        if let Some(node) = group.node() {
            // Remove the node's entry along with its last group. The index then depends only on the
            // current state, not on earlier changes.
            match self.group_count_on(node) {
                1 if !is_present => drop(self.counts.remove(node)),
                count if is_present => drop(self.counts.insert(node.to_owned(), count + 1)),
                count => drop(self.counts.insert(node.to_owned(), count - 1)),
            }
        }
        // A parent makes the claims for the instances that run its current resources.
        let claims = !group.deleting && (group.parent().is_none() || group.update.is_outdated);
        for resource in group.resources.values().filter(|_| claims) {
            for exclusive in resource.exclusive_objects() {
                let entry = (ReferenceTarget::Exclusive(exclusive), group.name.clone());
                insert_or_remove(&mut self.references, entry, is_present);
            }
            if let Some(address) = resource.address() {
                let holder = AddressHolder::Resource(group.name.clone(), resource.name.clone());
                insert_or_remove(&mut self.holders, (address, holder), is_present);
            }
        }
    }

    /// Adds a node to the index, or removes it.
    pub(super) fn update_node(&mut self, node: &Node, is_present: bool) {
        for address in node.ips().filter(|_| !node.evicted) {
            let holder = AddressHolder::Node(node.name.clone());
            insert_or_remove(&mut self.holders, (address, holder), is_present);
        }
    }
}

impl Node {
    /// Returns the node's IP addresses, without ports.
    pub fn ips(&self) -> impl Iterator<Item = IpAddr> {
        let addresses = self.addresses.iter().filter_map(|text| text.parse().ok());
        addresses.map(|address: SocketAddr| address.ip())
    }
}

pub(super) fn insert_or_remove<K: Ord + Clone>(
    set: &mut SharedMap<K, ()>,
    entry: K,
    is_present: bool,
) {
    if is_present {
        set.insert(entry, ());
    } else {
        set.remove(&entry);
    }
}
