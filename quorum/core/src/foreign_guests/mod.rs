//! Remembers the guests that run outside the cluster's control.
//!
//! No lease stops such a guest, so it outlives its node's service and membership.
//!
//! Invariants:
//! * A [`Sighting`] blocks every start until its node reports the end or is confirmed off, or an
//!   operator releases it. A node that has rebooted reports the end.
//! * A guest that was migrated by hand blocks every start until it is sighted or released.
//! * An adopted guest blocks every node but its own, until the resource there controls it.
//! * Images that only such a guest wrote are remembered until the cluster's own guest runs.

mod update;

pub use crate::views::foreign_guests::{Image, Origin, Process, is_departure_logged, missing_from};
pub(crate) use crate::views::foreign_guests::{Record, Sighting};
pub use update::{Update, due_updates};

use crate::views::{Group, Node, Views};
use quorum_advice::{Advice, Step, advice};
use std::collections::BTreeSet;

impl Sighting {
    pub(crate) fn blocks(&self, node: &Node) -> bool {
        !(self.is_adopted && self.node.is(node))
    }
}

/// Returns the node of a foreign guest that keeps `me` from starting the group's guests.
#[must_use]
pub fn blocking_node<'a>(views: &'a Views, group: &'a Group, me: &Node) -> Option<&'a str> {
    Some(group.sightings().find(|one| one.blocks(me))?.name(views))
}

/// Returns whether the group is about to take over a running guest.
#[must_use]
pub fn is_adopting(group: &Group) -> bool {
    group.sightings().any(|one| one.is_adopted)
}

/// Returns the ID of the process that `resource` should take over on `me`.
#[must_use]
pub fn process_to_adopt(group: &Group, resource: &str, me: &Node) -> Option<i32> {
    let mut adopted = group.sightings().filter(|one| !one.blocks(me));
    Some(adopted.find(|one| one.resource == resource)?.process.id)
}

/// Returns the images that foreign guests have written since `resource` last ran.
#[must_use]
pub fn foreign_images(group: &Group, resource: &str) -> BTreeSet<Image> {
    let all = group.foreign.iter().flat_map(|record| &record.images);
    all.filter(|(of, _)| of == resource)
        .map(|(_, image)| image.clone())
        .collect()
}

/// Returns each group with a foreign guest, and the nodes on which the log has sighted one.
pub fn sighted_guests(views: &Views) -> impl Iterator<Item = (&Group, Vec<&str>)> {
    let groups = views.groups_with_foreign_guest();
    groups.map(|group| {
        (
            group,
            group.sightings().map(|one| one.name(views)).collect(),
        )
    })
}

pub(crate) fn describe_missing(group: &Group) -> Option<Advice> {
    let (name, node) = (&group.name, missing_from(group)?);
    Some(advice!(
        "a guest of {name} was migrated by hand from {node}, and no node reports it. If it runs \
         nowhere: {}",
        Step::release_group_confirmed(name, node)
    ))
}
