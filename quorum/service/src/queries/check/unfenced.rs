//! Warnings about unfenced storage that a hung host could still write, and about the power
//! methods that should stop it.

use super::Finding;
use super::warnings::warning;
use crate::power::status::test_warnings;
use crate::status::fencing::storage_names;
use quorum_core::fencing::lease_only_nodes;
use quorum_core::kinds::TypeFacts;
use quorum_core::verdict::shortfall;
use quorum_core::views::{Group, Views};

pub(super) fn warnings(views: &Views) -> impl Iterator<Item = Finding> {
    let methods = views.nodes.values().flat_map(test_warnings);
    let methods = methods.map(|(what, next)| warning("fencing", what, next));
    let groups = views.groups.values().flat_map(|group| {
        let found = [exposure(views, group), shortfall(views, group)];
        let found = found.into_iter().flatten();
        found.map(|(what, next)| warning("fencing", format!("{} {what}", group.name), next))
    });
    groups.chain(methods)
}

/// Names the nodes on which only the lease would protect the group's storage, and the next step.
fn exposure(views: &Views, group: &Group) -> Option<(String, String)> {
    let storage = Some(storage_names(views, group)).filter(|names| !names.is_empty())?;
    let exposed = lease_only_nodes(views, group);
    let first = exposed.first()?;
    let mut resources = group.resources.values();
    let next = if resources.any(|one| TypeFacts::of(&one.kind).works_outside_group()) {
        format!(
            "add power devices, then qctl group set {} proof=power",
            group.name
        )
    } else if group.fencing_method.is_some() {
        format!("qctl group set {} proof=auto", group.name)
    } else {
        format!("qctl node power add {first} AGENT KEY=VALUE, or qctl node watchdog set {first}")
    };
    let what = format!(
        "has unfenced storage ({}): if {} hangs, it can still write there after a failover",
        storage.join(", "),
        exposed.join(" or ")
    );
    Some((what, next))
}
