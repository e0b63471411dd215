//! A guest that was migrated by hand. libvirt does not record where to, and the target may be a
//! node whose service is down, or no node at all.

use super::Record;
use crate::views::data_disks::NodeId;
use crate::views::{Group, Node};
use minicbor::{Decode, Encode};

/// The process that a guest has left behind.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Origin {
    /// The process ID.
    #[n(0)]
    pub id: i32,
    /// Its start in seconds since 1970, because IDs are reused.
    #[n(1)]
    pub started_s: u64,
}

/// The last departure of a guest from one node. It is kept after the guest was found, so that a
/// repeated report changes nothing.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub(crate) struct Departure {
    #[n(0)]
    node: NodeId,
    /// The node's name at that time.
    #[n(1)]
    node_name: String,
    #[n(2)]
    resource: String,
    #[n(3)]
    origin: Origin,
    #[n(4)]
    is_missing: bool,
}

impl Record {
    pub(crate) fn depart(&mut self, node: &Node, resource: String, origin: Origin) {
        if self.has_departure(node, origin) {
            return;
        }
        self.end(|one| one.node.is(node) && one.process.id == origin.id);
        self.departures
            .retain(|one| !one.node.is(node) || one.resource != resource);
        let is_missing = self.sightings.iter().all(|one| one.resource != resource);
        self.departures.push(Departure {
            node: NodeId::of(node),
            node_name: node.name.clone(),
            resource,
            origin,
            is_missing,
        });
    }

    /// Takes a reported process for the missing guest, unless it is the one that was left behind.
    pub(crate) fn arrive(&mut self, node: &NodeId, resource: &str, id: i32) {
        for one in self
            .departures
            .iter_mut()
            .filter(|one| one.resource == resource)
        {
            one.is_missing &= one.node == *node && one.origin.id == id;
        }
    }

    pub(crate) fn give_up_missing(&mut self, node_name: &str) {
        for one in &mut self.departures {
            one.is_missing &= one.node_name != node_name;
        }
    }

    fn has_departure(&self, node: &Node, origin: Origin) -> bool {
        self.departures
            .iter()
            .any(|one| one.node.is(node) && one.origin == origin)
    }
}

/// Returns whether the log has this departure from `node`.
#[must_use]
pub fn is_departure_logged(group: &Group, node: &Node, origin: Origin) -> bool {
    group
        .foreign
        .iter()
        .any(|record| record.has_departure(node, origin))
}

/// Returns the node from which a guest was migrated by hand, if no node has reported it since.
#[must_use]
pub fn missing_from(group: &Group) -> Option<&str> {
    let mut all = group.foreign.as_ref()?.departures.iter();
    Some(&all.find(|one| one.is_missing)?.node_name)
}
