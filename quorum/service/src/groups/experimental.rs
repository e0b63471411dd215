//! Warns when a resource is added whose agent has never run against the real thing, or whose
//! start changes metadata on a disk.

use quorum_core::change::Verb;
use quorum_core::data_disks::VOLUME_GROUP;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Views;
use std::collections::BTreeSet;

/// Returns a remark for each experimental agent that a command adds.
pub(crate) fn remarks(verb: &Verb) -> BTreeSet<String> {
    let added = if let Verb::CreateGroup { resources, .. } = verb {
        resources.as_slice()
    } else if let Verb::AddResource { resource, .. } = verb {
        std::slice::from_ref(resource)
    } else {
        &[]
    };
    added.iter().filter_map(|one| remark(&one.kind)).collect()
}

/// Returns a remark for each experimental agent of a resource that is new in `after`.
pub(crate) fn remarks_between(before: &Views, after: &Views) -> BTreeSet<String> {
    let added = after.configured_groups().flat_map(|group| {
        let old = before.configured_group(&group.name);
        group.resources.values().filter(move |one| {
            let known = old.and_then(|old| old.resources.get(&one.name));
            known.is_none_or(|known| known.kind != one.kind)
        })
    });
    added.filter_map(|one| remark(&one.kind)).collect()
}

/// No agent that works outside its group has been tested with the software that it controls.
fn remark(kind: &str) -> Option<String> {
    if kind == VOLUME_GROUP.name {
        let text = "a start changes the volume group's metadata: it turns autoactivation off, and \
                    replaces a system ID with that of the group's node";
        return Some(text.to_owned());
    }
    TypeFacts::of(kind).works_outside_group().then(|| {
        format!(
            "{kind} is experimental: qctl was never tested with the software that this agent \
             controls. Test a failover before you rely on it"
        )
    })
}
