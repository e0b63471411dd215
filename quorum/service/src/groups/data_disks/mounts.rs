//! Records the first mount of each file system, and keeps later starts from formatting it.

use crate::base::Context;
use quorum_core::data_disks::{Update, asks_for_format, first_mount, groups_with_disks_on};
use quorum_core::resource::{State, Unit};
use quorum_resources::kinds::{Outcome, Store};

/// Returns the changes that record the first mounts on this node.
pub(super) fn first_mounts(cx: &Context) -> Vec<Update> {
    let views = cx.node.views();
    let updates = groups_with_disks_on(views, &cx.name_of(cx.me)).flat_map(|group| {
        cx.node
            .resource_states(&group.name)
            .filter(|(_, state)| **state == State::Online)
            .filter_map(move |(name, _)| first_mount(group, group.resources.get(name)?))
    });
    updates.collect()
}

/// Stores whether a starting unit may format. A changed parameter would restart the resource.
pub(super) fn inform_worker(cx: &Context, store: &Store, unit: &Unit) -> Outcome {
    let views = cx.node.views();
    let group = views.groups.get(&unit.group);
    let found = group.and_then(|group| Some((group, group.resources.get(&unit.resource)?)));
    let Some((_, resource)) = found.filter(|(_, one)| asks_for_format(one)) else {
        return Ok(());
    };
    store.set_mounted(unit, resource.was_mounted)
}
