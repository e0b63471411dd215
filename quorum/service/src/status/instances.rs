//! The document of each group with instances.

use quorum_api::documents::ParentGroup;
use quorum_api::extensible::Fields;
use quorum_core::node::{Node, Now};
use quorum_core::verdict::{instance_states, parent_verdict};
use std::collections::BTreeMap;

/// Returns the summary of each parent, by name.
pub(crate) fn documents(node: &Node, now: Now) -> BTreeMap<String, ParentGroup> {
    let documents = node.views().parents.values().map(|parent| {
        let found = parent_verdict(node, parent, &instance_states(node, now, parent));
        let instances = parent.instances.map(|one| one.to_string());
        let document = Fields::<ParentGroup> {
            instances: instances.unwrap_or_default(),
            wanted: found.wanted,
            online: found.online,
            outdated: found.outdated,
            updating: found.updating,
            halted_by: found.halted_by,
            why: found.why,
        };
        (parent.name.clone(), document.into())
    });
    documents.collect()
}
