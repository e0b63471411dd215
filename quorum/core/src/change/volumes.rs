//! Refuses volumes that a lost node could continue to write.
//!
//! Earlier versions accepted them. They may stay, so this checks changes and not states.

use super::validator::refuse;
use super::{Verb, code};
use crate::data_disks::{Source, is_legacy_run, is_unprotected, sources_of};
use crate::database::Refusal;
use crate::kinds::{Volume, volume_of};
use crate::views::{Group, Resource, Views};
use quorum_advice::{Step, advice};

pub(super) fn check_change<'a>(
    verb: &Verb,
    groups: impl IntoIterator<Item = &'a String>,
    before: &Views,
    after: &Views,
) -> Result<(), Refusal> {
    if matches!(verb, Verb::RenameGroup { .. } | Verb::ImportConfig { .. }) {
        return Ok(());
    }
    for group in groups.into_iter().filter_map(|name| after.groups.get(name)) {
        let is_legacy = is_legacy_run(after, &group.name);
        for resource in group.resources.values() {
            let becomes = |test: fn(&Views, &Group, &Resource) -> bool| {
                test(after, group, resource)
                    && !before.groups.get(&group.name).is_some_and(|old| {
                        let known = old.resources.get(&resource.name);
                        known.is_some_and(|known| test(before, old, known))
                    })
            };
            if becomes(needs_proof) {
                return Err(unprotected_refusal(&group.name, &resource.name));
            }
            if is_legacy && becomes(needs_group_reservations) {
                let (group, resource) = (&group.name, &resource.name);
                let text = advice!(
                    "{group} has been running since before level 4, and would not reserve the \
                     disks of {resource}. First run: {}",
                    Step::restart_group(group)
                );
                return Err(refuse(code::REFUSED, text));
            }
        }
    }
    Ok(())
}

/// A volume group gets only a warning, because the file system that fences it is added later.
fn needs_proof(views: &Views, group: &Group, resource: &Resource) -> bool {
    !matches!(volume_of(&resource.kind), Some(Volume::Group { .. }))
        && is_unprotected(views, group, resource)
}

/// Returns whether the resource has disks that it cannot reserve by itself.
fn needs_group_reservations(views: &Views, group: &Group, resource: &Resource) -> bool {
    let sources = sources_of(views, group, resource);
    let listed = sources
        .iter()
        .filter(|one| matches!(one, Source::Listed(_)));
    listed.count() > 1 || sources.iter().any(Source::is_activated)
}

fn unprotected_refusal(group: &str, resource: &str) -> Refusal {
    let text = format!(
        "no reservation would keep a lost node from the disks of {group}.{resource}. Remove fence=none, \
         give {group} proof=power, or accept the risk with proof=lease"
    );
    refuse(code::REFUSED, text)
}
