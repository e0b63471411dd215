//! Keeps resources whose work runs outside their group under a fencing method that ends that work.
//!
//! Early versions accepted such resources in any group. They may stay, and a backup may restore
//! them, so this checks changes and not states.

use super::{Verb, code};
use crate::database::Refusal;
use crate::kinds::TypeFacts;
use crate::views::{Group, Resource, Views};
use quorum_advice::{Step, advice};

impl Verb {
    /// Returns whether a resource that appears with this change is new, as opposed to renamed or
    /// restored.
    pub(super) const fn creates_resources(&self) -> bool {
        matches!(
            self,
            Self::CreateGroup { .. } | Self::AddResource { .. } | Self::Configure { .. }
        )
    }
}

/// Refuses a change of these groups that would let a lost node continue a resource's work.
pub(super) fn check_change<'a>(
    verb: &Verb,
    groups: impl IntoIterator<Item = &'a String>,
    before: &Views,
    after: &Views,
) -> Result<(), Refusal> {
    let groups = groups.into_iter();
    for group in groups.filter_map(|name| after.configured_group(name)) {
        let resources = group.resources.values();
        for resource in resources.filter(|one| TypeFacts::of(&one.kind).works_outside_group()) {
            let old = before.configured_group(&group.name).filter(|old| {
                let known = old.resources.get(&resource.name);
                known.is_some_and(|known| known.kind == resource.kind)
            });
            match old {
                Some(old) if check_method(old, resource).is_ok() => check_method(group, resource)?,
                None if verb.creates_resources() => {
                    check_method(group, resource)?;
                    check_assignment(group, resource)?;
                }
                Some(_) | None => {}
            }
        }
    }
    Ok(())
}

fn check_method(group: &Group, resource: &Resource) -> Result<(), Refusal> {
    if TypeFacts::of(&resource.kind).is_allowed_by(group.fencing_method) {
        return Ok(());
    }
    let (group, resource) = (&group.name, &resource.name);
    Err(Refusal::new(
        code::REFUSED,
        format!(
            "{group}.{resource} works outside its group, and could continue on a lost node. Give \
             {group} proof=power, or remove the resource"
        ),
    ))
}

/// Checks the wait of the current assignment, which a change of `proof` does not affect.
fn check_assignment(group: &Group, resource: &Resource) -> Result<(), Refusal> {
    if group.node().is_none() || group.fences_external_work(resource) {
        return Ok(());
    }
    let (group, resource) = (&group.name, &resource.name);
    Err(Refusal::new(
        code::REFUSED,
        advice!(
            "{group} was started without the fencing that {resource} needs. First run: {}",
            Step::stop_group(group)
        ),
    ))
}
