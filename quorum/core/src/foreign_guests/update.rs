//! The changes that nodes request. Each can arrive late or twice, so a node keeps comparing the
//! record with its host.

use super::{Image, Origin, Process, Record, Sighting};
use crate::views::data_disks::NodeId;
use crate::views::{Group, Node, Views};
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};

/// A change to a group's record. The first field is the guest's resource.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Update {
    /// The node has this process.
    #[n(0)]
    Seen(#[n(0)] String, #[n(1)] NodeId, #[n(2)] Process),
    /// The node's process with this ID has ended, or has been taken over.
    #[n(1)]
    Ended(#[n(0)] String, #[n(1)] NodeId, #[n(2)] i32),
    /// The cluster's own guest has run since these images were recorded.
    #[n(2)]
    Superseded(#[n(0)] String, #[n(1)] BTreeSet<Image>),
    /// The guest was migrated away from the node by hand.
    #[n(3)]
    Departed(#[n(0)] String, #[n(1)] NodeId, #[n(2)] Origin),
}

impl Update {
    /// Returns the sentence for the events.
    #[must_use]
    pub fn describe(&self, views: &Views, group: &str) -> String {
        let (node, verb) = match self {
            Self::Seen(_, node, _) => (node, "runs on"),
            Self::Ended(_, node, _) => (node, "no longer runs on"),
            Self::Departed(_, node, _) => (node, "was migrated from"),
            Self::Superseded(..) => return format!("the images of {group} are no longer in doubt"),
        };
        let node = node.find(views).map_or("a node", |node| &node.name);
        format!("a guest of {group} {verb} {node} outside the cluster's control")
    }

    pub(crate) fn apply(self, views: &Views, record: &mut Record) {
        match self {
            Self::Seen(resource, node, process) => {
                let Some(node_name) = node.find(views).map(|node| node.name.clone()) else {
                    return;
                };
                record.arrive(&node, &resource, process.id);
                let is_same = |one: &Sighting| one.node == node && one.resource == resource;
                record.end(|one| is_same(one) && one.process.id != process.id);
                if let Some(known) = record.sightings.iter_mut().find(|one| is_same(one)) {
                    (known.node_name, known.process) = (node_name, process);
                } else {
                    record.sightings.push(Sighting {
                        node,
                        node_name,
                        resource,
                        process,
                        is_adopted: false,
                    });
                }
            }
            Self::Ended(resource, node, id) => {
                record.end(|one| {
                    one.node == node && one.resource == resource && one.process.id == id
                });
            }
            Self::Departed(resource, node, origin) => {
                if let Some(node) = node.find(views) {
                    record.depart(node, resource, origin);
                }
            }
            Self::Superseded(resource, images) => {
                record
                    .images
                    .retain(|(of, image)| *of != resource || !images.contains(image));
            }
        }
    }
}

/// Returns the next change that the node `me` should request for each group. `found` has the
/// foreign guests on its host by group and resource, from a scan for all guests in `views`.
/// `departed` has the guests that were migrated away by hand, and whose departure is not logged.
#[must_use]
pub fn due_updates(
    views: &Views,
    me: &Node,
    found: &BTreeMap<(String, String), Process>,
    departed: &BTreeMap<(String, String), Origin>,
) -> BTreeMap<String, Update> {
    let mut due = BTreeMap::new();
    if me.power.is_confirmed_off() {
        return due;
    }
    for group in views.groups_with_foreign_guest() {
        let ended = group.sightings().find(|one| {
            if one.node.is(me) {
                return !found.contains_key(&(group.name.clone(), one.resource.clone()));
            }
            one.node
                .find(views)
                .is_some_and(|node| node.power.is_confirmed_off())
        });
        if let Some(one) = ended {
            let update = Update::Ended(one.resource.clone(), one.node.clone(), one.process.id);
            due.insert(group.name.clone(), update);
        }
    }
    for ((name, resource), process) in found {
        let is_new = |group: &Group| {
            let mut own = group
                .sightings()
                .filter(|one| one.node.is(me) && one.node_name == me.name);
            !own.any(|one| one.resource == *resource && one.process == *process)
        };
        if views.groups.get(name).is_some_and(is_new) {
            let update = Update::Seen(resource.clone(), NodeId::of(me), process.clone());
            due.insert(name.clone(), update);
        }
    }
    // A departure replaces the report that its process has ended, which would allow a boot.
    for ((name, resource), origin) in departed {
        due.insert(
            name.clone(),
            Update::Departed(resource.clone(), NodeId::of(me), *origin),
        );
    }
    due
}
