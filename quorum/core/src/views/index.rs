//! Who names whom: by it a change is held to the objects that it can concern, however many others there are.

use super::exclusive::Exclusive;
use super::{Group, Node, Size};
use crate::SharedMap;
use std::net::{IpAddr, SocketAddr};

/// Something that groups name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Named {
    /// A group that starts before them.
    After(String),
    /// A group that they keep away from.
    Apart(String),
    /// A group that they stay with.
    With(String),
    /// A node that they prefer, or that may run them.
    Node(String),
    /// Something that one of their resources needs for itself.
    Exclusive(Exclusive),
}

/// Who has an address. Nodes come first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Holder {
    /// This node.
    Node(String),
    /// A resource, by its group's name and its own.
    Resource(String, String),
}

/// What groups take on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Load {
    pub(crate) size: Size,
    /// The open migrations of which it is the source or the target.
    pub(crate) migrations: usize,
}

/// Who names what, and who has which address.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Index {
    /// What is named, each time with a group that names it.
    naming: SharedMap<(Named, String), ()>,
    holders: SharedMap<(IpAddr, Holder), ()>,
    /// How many groups each node has.
    counts: SharedMap<String, usize>,
    loads: SharedMap<String, Load>,
}

impl Index {
    /// The groups that name this.
    pub(crate) fn naming(&self, named: &Named) -> impl Iterator<Item = &str> {
        let first = (named.clone(), String::new());
        let naming = self.naming.from_key(&first).map(|(entry, ())| entry);
        let naming = naming.take_while(move |(one, _)| *one == first.0);
        naming.map(|(_, group)| group.as_str())
    }

    /// How many groups a node has.
    pub(crate) fn count(&self, node: &str) -> usize {
        self.counts.get(node).copied().unwrap_or_default()
    }

    /// What groups take on this node.
    pub(crate) fn load(&self, node: &str) -> Load {
        self.loads.get(node).copied().unwrap_or_default()
    }

    fn weigh(&mut self, group: &Group, is_there: bool) {
        let migrations = usize::from(group.copy_on().is_some());
        for node in group.node().into_iter().chain(group.copy_on()) {
            let mut load = self.load(node);
            if is_there {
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

    /// Who has this address. A group that is being deleted counts no more.
    pub(crate) fn holders(&self, address: IpAddr) -> impl Iterator<Item = &Holder> {
        let all = self.holders_from(address);
        let there = all.take_while(move |(one, _)| *one == address);
        there.map(|(_, holder)| holder)
    }

    /// The addresses from this one on, each with everybody who has it.
    pub(crate) fn holders_from(&self, first: IpAddr) -> impl Iterator<Item = (IpAddr, &Holder)> {
        let first = (first, Holder::Node(String::new()));
        let all = self.holders.from_key(&first);
        all.map(|((address, holder), ())| (*address, holder))
    }

    /// The database has this group now, or has it no more.
    pub(super) fn group(&mut self, group: &Group, is_there: bool) {
        let after = group.after.iter().cloned().map(Named::After);
        let apart = group.apart.iter().cloned().map(Named::Apart);
        let apart = apart.chain(group.with.iter().cloned().map(Named::With));
        let nodes = group.prefer.iter().chain(&group.only).cloned();
        for named in after.chain(apart).chain(nodes.map(Named::Node)) {
            let entry = (named, group.name.clone());
            note(&mut self.naming, entry, is_there);
        }
        self.weigh(group, is_there);
        if let Some(node) = group.node() {
            // A node without groups has no entry, as if it had never had one.
            match self.count(node) {
                1 if !is_there => drop(self.counts.remove(node)),
                count if is_there => drop(self.counts.insert(node.to_owned(), count + 1)),
                count => drop(self.counts.insert(node.to_owned(), count - 1)),
            }
        }
        for resource in group.resources.values().filter(|_| !group.deleting) {
            for exclusive in resource.exclusives() {
                let entry = (Named::Exclusive(exclusive), group.name.clone());
                note(&mut self.naming, entry, is_there);
            }
            if let Some(address) = resource.address() {
                let holder = Holder::Resource(group.name.clone(), resource.name.clone());
                note(&mut self.holders, (address, holder), is_there);
            }
        }
    }

    /// The same for a node.
    pub(super) fn node(&mut self, node: &Node, is_there: bool) {
        for address in node.ips().filter(|_| !node.evicted) {
            let holder = Holder::Node(node.name.clone());
            note(&mut self.holders, (address, holder), is_there);
        }
    }
}

impl Node {
    /// Where it is reached, without the ports.
    pub(crate) fn ips(&self) -> impl Iterator<Item = IpAddr> {
        let addresses = self.addresses.iter().filter_map(|text| text.parse().ok());
        addresses.map(|address: SocketAddr| address.ip())
    }
}

fn note<K: Ord + Clone>(set: &mut SharedMap<K, ()>, entry: K, is_there: bool) {
    if is_there {
        set.insert(entry, ());
    } else {
        set.remove(&entry);
    }
}
