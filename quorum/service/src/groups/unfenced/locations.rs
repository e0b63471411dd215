//! Collects from the database where a group's unfenced storage and the quorum disks are.

use crate::base::Context;
use quorum_core::fencing::{UnfencedStorage, all_storage, is_implied};
use quorum_core::views::Group;
use quorum_net::hosted::DiskName;
use quorum_resources::kinds::vm::unfenced_locations;
use quorum_resources::unfenced::Locations;
use scsi::iscsi::initiator::Url;
use std::collections::BTreeMap;

/// Returns the group's locations, if it has any and other nodes would wait for its gate to close.
pub(super) fn of_group(cx: &Context, name: &str) -> Option<Locations> {
    let group = cx.node.views().groups.get(name)?;
    group.fencing_wait?;
    collect(cx, group)
}

/// Returns this node's groups that have unfenced storage but no gate, because they were assigned
/// before the storage was declared, or before protocol level 3.
pub(super) fn of_ungated_groups(cx: &Context) -> Vec<(String, Locations)> {
    let me = cx.node.name_of(cx.me).unwrap_or_default();
    cx.node
        .views()
        .groups_on(me)
        .filter(|group| group.fencing_wait.is_none())
        .filter_map(|group| Some((group.name.clone(), collect(cx, group)?)))
        .collect()
}

/// Returns the locations of each group on this node.
pub(crate) fn of_own_groups(cx: &Context) -> BTreeMap<String, Locations> {
    let groups = cx
        .node
        .views()
        .groups_on(cx.node.name_of(cx.me).unwrap_or_default());
    let located = groups.map(|group| (group.name.clone(), collect(cx, group).unwrap_or_default()));
    located.collect()
}

fn collect(cx: &Context, group: &Group) -> Option<Locations> {
    let mut found = Locations::default();
    let views = cx.node.views();
    for storage in all_storage(views, group) {
        let is_implied = is_implied(views, group, &storage);
        match storage {
            UnfencedStorage::Path(path) if is_implied => found.mount_points.push(path.into()),
            UnfencedStorage::Path(path) => found.paths.push(path.into()),
            UnfencedStorage::Network(prefix) => found.servers.push(prefix.to_string()),
            UnfencedStorage::Guest(resource) => {
                let parameters = group.resources.get(&resource)?.effective_parameters();
                let (paths, servers) = unfenced_locations(&parameters);
                found.paths.extend(paths.into_iter().map(Into::into));
                found.servers.extend(servers);
            }
        }
    }
    if found == Locations::default() {
        return None;
    }
    add_quorum_disks(cx, &mut found);
    Some(found)
}

fn add_quorum_disks(cx: &Context, found: &mut Locations) {
    let cluster = &cx.node.views().cluster;
    let disks = cluster.disks.iter().flat_map(|set| set.all());
    let disks = disks.chain(&cluster.came_to).chain(&cluster.next_disk);
    for name in disks.map(|disk| &disk.name).chain([&cx.seat.disk]) {
        if let Some(hosted) = DiskName::parse(name) {
            for address in &hosted.addresses {
                found.quorum_servers.push(address.to_string());
                found.quorum_ports.push(address.port());
            }
        } else if let Ok(url) = Url::parse(name) {
            let portals = url.portals.iter().map(ToString::to_string);
            found.quorum_servers.extend(portals);
        }
    }
}
