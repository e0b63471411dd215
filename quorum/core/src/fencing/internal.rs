//! The unfenced storage that a group inherits from others. Not part of the supported API.
//!
//! A service writes to whatever the groups beside it have mounted for it. Their own waits and gates
//! do not cover those writes, because an instance keeps its assignment while the service moves.

use super::UnfencedStorage;
use crate::views::{Group, Views};
use std::collections::BTreeSet;

/// Returns the group's own unfenced storage, and the storage that it inherits.
#[must_use]
pub fn all_storage(views: &Views, group: &Group) -> BTreeSet<UnfencedStorage> {
    let inherited = providers(views, group)
        .into_iter()
        .flat_map(Group::unfenced_storage);
    // Only a guest writes to its disks.
    let inherited = inherited.filter(|one| !matches!(one, UnfencedStorage::Guest(_)));
    inherited.chain(group.unfenced_storage()).collect()
}

/// Returns whether a resource of the group, or of one that it inherits from, implies `storage`.
#[must_use]
pub fn is_implied(views: &Views, group: &Group, storage: &UnfencedStorage) -> bool {
    let mut groups = providers(views, group).into_iter().chain([group]);
    groups.any(|one| one.implies_storage(storage))
}

/// Returns the groups to which `needs_here` and `with` lead, directly or through others.
fn providers<'a>(views: &'a Views, group: &'a Group) -> Vec<&'a Group> {
    let links = |one: &'a Group| one.needs_here.iter().chain(&one.with);
    let (mut open, mut visited) = (Vec::from_iter(links(group)), BTreeSet::new());
    let mut found = Vec::new();
    while let Some(name) = open.pop() {
        if let Some(other) = views
            .configured_group(name)
            .filter(|_| visited.insert(name))
        {
            open.extend(links(other));
            found.push(other);
        }
    }
    found
}
