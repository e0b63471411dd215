//! Definitions that are valid by themselves, and would lose data in the present cluster.

use super::running::{Running, target_of};
use super::settings::Settings;
use super::storage::{self, Access, Medium};
use super::{Definition, Parameters};
use crate::kinds::{Outcome, Trouble};
use quorum_core::level::Level;
use quorum_core::views::{Group, Views};

/// Refuses parameters from before a snapshot or a copy, unless the group is stopped.
pub(crate) fn check_not_outdated(group: &Group, resource: &str, after: &Parameters) -> Outcome {
    let found = || {
        let guest = group.guests().find(|one| one.name == resource)?;
        let running = guest.running.as_deref().and_then(Running::parse);
        reverted(
            &Definition::of(&guest.parameters).ok()?,
            &Definition::of(after).ok()?,
            &running.unwrap_or_default(),
        )
    };
    let name = &group.name;
    match found().filter(|_| group.wanted) {
        Some((present, old)) => Err(Trouble(format!(
            "{name} writes to {present} now, and this definition would take it back to {old}. \
             Start from the output of `qctl group definition {name}`, or stop the group first to change its image"
        ))),
        None => Ok(()),
    }
}

/// The present image of the first disk that `after` takes back, and the image that it would get.
fn reverted(
    before: &Definition,
    after: &Definition,
    running: &Running,
) -> Option<(String, String)> {
    let is_written = |name: &str| {
        let mut all = after.storage.iter();
        all.any(|one| one.name == name && one.is_written())
    };
    before.devices("disk").find_map(|disk| {
        let (target, (_, present)) = (target_of(disk), storage::source_of(disk)?);
        let is_dropped = running.exchanged.contains(target) && !is_written(&present);
        let replacement = after
            .devices("disk")
            .filter(|one| is_dropped && target_of(one) == target);
        let mut earlier = storage::backing_of(disk)
            .chain(replacement)
            .filter_map(storage::source_of);
        let (_, old) = earlier.find(|(_, name)| is_written(name))?;
        Some((present, old))
    })
}

/// Refuses a new image that the guest of another group writes, as in a copied definition.
pub(crate) fn check_images_are_free(views: &Views, group: &str, after: &Parameters) -> Outcome {
    let images_of = |group: &Group| -> Vec<_> {
        group
            .guests()
            .flat_map(|one| own_images(&one.parameters))
            .collect()
    };
    let known = views.groups.get(group).map(images_of).unwrap_or_default();
    let mut new = own_images(after);
    new.retain(|one| !known.contains(one));
    if new.is_empty() || !views.cluster.has_level(Level::THREE) {
        return Ok(());
    }
    for other in views.groups.values().filter(|one| !one.deleting) {
        if let Some((_, image)) = images_of(other).iter().find(|one| new.contains(one)) {
            return Err(Trouble(format!(
                "{image} belongs to the group {}: give this guest a copy, or mark the disk <shareable/> in both",
                other.name
            )));
        }
    }
    Ok(())
}

/// The disks that only this guest may write, except those that its group brings.
fn own_images(parameters: &Parameters) -> Vec<(Medium, String)> {
    let Ok(settings) = Settings::new(parameters) else {
        return Vec::new();
    };
    let all = settings
        .definition
        .devices("disk")
        .flat_map(storage::of_disk);
    all.filter(|one| one.access == Access::Exclusive && !settings.is_brought(&one.name))
        .filter(|one| matches!(one.medium, Medium::Block | Medium::File | Medium::Volume(_)))
        .map(|one| (one.medium, one.name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Definition, Running, reverted};

    fn on(image: &str, more: &str) -> Definition {
        let disk = format!("<disk><source file='{image}'/>{more}<target dev='vda'/></disk>");
        let inside = format!("<name>web</name><memory>4096</memory><devices>{disk}</devices>");
        Definition::parse(&format!("<domain type='kvm'>{inside}</domain>")).unwrap()
    }

    #[test]
    fn a_definition_from_before_a_snapshot_or_a_copy_is_outdated() {
        let (old, copy) = (on("/old", ""), on("/new", ""));
        let overlay = on("/new", "<backingStore><source file='/old'/></backingStore>");
        let mut running = Running::of(&old, "", String::new(), String::new());
        let back = Some(("/new".to_owned(), "/old".to_owned()));
        assert_eq!(reverted(&overlay, &old, &running), back);
        assert_eq!(reverted(&old, &copy, &running), None);
        running
            .follow(&old, "", &copy.domain, &mut |_| Ok(()))
            .unwrap();
        assert_eq!(reverted(&copy, &old, &running), back);
        assert_eq!(reverted(&copy, &copy, &running), None);
    }
}
