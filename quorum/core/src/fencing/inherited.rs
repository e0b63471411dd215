//! The unfenced storage that a group inherits from others, or expects from its host.
//!
//! A service writes to whatever the groups beside it have mounted for it. Their own waits and gates
//! do not cover those writes, because an instance keeps its assignment while the service moves.

use super::{FencingMethod, UnfencedStorage};
use crate::level::Level;
use crate::views::{Group, Views, allows_node};
use std::collections::BTreeSet;
use std::path::Path;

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

/// Returns the group's declared paths, except those that it or the groups beside it mount. Without
/// a mount of the host at such a path, the group would write to the local root file system.
#[must_use]
pub fn host_mounts<'a>(views: &'a Views, group: &'a Group) -> Vec<&'a str> {
    let is_mounted_by = |other: &Group, path: &str| {
        let mut implied = other.unfenced_storage().into_iter();
        other.resources.values().any(|one| one.mounts_above(path))
            || implied.any(|storage| {
                matches!(&storage, UnfencedStorage::Path(at) if Path::new(path).starts_with(at))
                    && other.implies_storage(&storage)
            })
    };
    let paths = group.declared_storage.iter().filter_map(|storage| {
        let UnfencedStorage::Path(path) = storage else {
            return None;
        };
        let mut groups = providers(views, group).into_iter().chain([group]);
        (!groups.any(|one| is_mounted_by(one, path))).then_some(path.as_str())
    });
    paths.collect()
}

/// Returns the nodes on which only the lease would protect the group's storage at a failover.
#[must_use]
pub fn lease_only_nodes<'a>(views: &'a Views, group: &Group) -> Vec<&'a str> {
    if views.nodes.len() < 2 || group.only.len() == 1 || all_storage(views, group).is_empty() {
        return Vec::new();
    }
    let nodes = views.nodes.values().filter(|node| {
        let wait = group.fencing_wait_on(views, node);
        allows_node(&group.only, &node.name)
            && !node.evicted
            && wait.is_ok_and(|wait| wait.is_none_or(|wait| !wait.method().stops_hung_host()))
    });
    nodes.map(|node| node.name.as_str()).collect()
}

/// Describes the risk, after the group's name, if the group falls back to the lease although no
/// operator has chosen that. The second text is the next step.
#[must_use]
pub fn unaccepted_lease(views: &Views, group: &Group) -> Option<(String, String)> {
    let has_chosen = |one: &Group| one.fencing_method.is_some() || one.may_fall_back_to_lease;
    let is_undecided = |one: &Group| !has_chosen(one) && one.has_unwaived_storage();
    let fails_over = group.instances.is_none() && group.bound_node().is_none();
    if !views.cluster.has_level(Level::SEVEN)
        || has_chosen(group)
        || !fails_over
        || !(is_undecided(group) || providers(views, group).into_iter().any(is_undecided))
    {
        return None;
    }
    let node = *lease_only_nodes(views, group).first()?;
    let what = format!(
        "has unfenced storage, and {node} has no tested power device or watchdog, so {node} could \
         still write there after a failover if it hangs"
    );
    let next = format!(
        "set up and test such a device on each node, or accept the risk by giving {} proof={}",
        group.name,
        FencingMethod::AUTO_OR_LEASE
    );
    Some((what, next))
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
