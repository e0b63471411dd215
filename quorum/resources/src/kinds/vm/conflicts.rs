//! Detects definitions that are valid in isolation, but would lose data in this cluster.

use super::images::choice_for;
use super::running::{Running, target_of};
use super::settings::Settings;
use super::storage::{self, Access, Medium};
use super::{Definition, Parameters};
use crate::kinds::{Outcome, Trouble};
use quorum_core::guest::BOOT_FROM;
use quorum_core::views::{Group, Views};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Rejects parameters that return to an image which the guest has left, unless the group is stopped
/// and `boot_from` names that image.
pub fn check_not_outdated(group: &Group, resource: &str, after: &Parameters) -> Outcome {
    let found = || {
        let guest = group.guests().find(|one| one.name == resource)?;
        let mut running = guest.running().and_then(Running::parse);
        let mut chosen: Vec<&str> = Vec::new();
        if !group.wanted {
            // Without a record the guest has never run, or the level has no `boot_from`.
            let running = running.as_mut()?;
            if running.files.is_complete {
                running.exchanged.clear();
            }
            let lists = [&guest.parameters, after].map(|all| all.get(BOOT_FROM));
            chosen.extend(lists.into_iter().flatten().flat_map(|list| list.split(',')));
        }
        let reverted = find_reverted_images(
            &Definition::of(&guest.parameters).ok()?,
            &Definition::of(after).ok()?,
            &running.unwrap_or_default(),
        );
        let is_chosen = |old: &str| {
            chosen
                .iter()
                .any(|one| Path::new(one.trim()) == choice_for(old))
        };
        let first = reverted.iter().find(|(_, old)| !is_chosen(old))?.clone();
        let choices = reverted
            .iter()
            .map(|(_, old)| choice_for(old).display().to_string());
        Some((
            first,
            Vec::from_iter(BTreeSet::from_iter(choices)).join(","),
        ))
    };
    let name = &group.name;
    match found() {
        Some(((present, old), choices)) => Err(Trouble(format!(
            "{name} now writes to {present}, and this definition would revert it to {old}. \
             Start from the output of `qctl group definition {name}`. To discard the newer \
             writes, stop the group and first run: qctl resource set {name}.{resource} \
             boot_from={choices}"
        ))),
        None => Ok(()),
    }
}

/// Finds the disks that `after` would revert to an older image. Returns pairs of the current image
/// and an older one.
fn find_reverted_images(
    before: &Definition,
    after: &Definition,
    running: &Running,
) -> Vec<(String, String)> {
    let writes = |definition: &Definition, name: &str| {
        let mut all = definition.storage.iter();
        all.any(|one| one.name == name && one.is_written())
    };
    let mut found = Vec::new();
    for disk in before.devices("disk") {
        let (target, Some((_, present))) = (target_of(disk), storage::source_of(disk)) else {
            continue;
        };
        let is_dropped = writes(before, &present) && !writes(after, &present);
        let replacements = after.devices("disk").filter(|one| {
            let is_abandoned = storage::source_of(one).is_some_and(|(_, name)| {
                running.files.is_abandoned(&name) && !writes(before, &name)
            });
            let is_exchanged = running.exchanged.contains(target) && target_of(one) == target;
            is_dropped && (is_abandoned || is_exchanged)
        });
        let earlier = storage::backing_stores_of(disk).chain(replacements);
        let earlier = earlier
            .filter_map(storage::source_of)
            .filter(|(_, name)| writes(after, name));
        found.extend(earlier.map(|(_, old)| (present.clone(), old)));
    }
    found
}

type Image = (Medium, String);

/// Maps each image to the groups whose guests write to it, during and after one database change.
pub struct ImageOwners<'a> {
    before: &'a Views,
    after: &'a Views,
    /// The groups that write to each image. Computed only when the first new image is checked,
    /// because it requires parsing every guest definition.
    owners: OnceCell<BTreeMap<Image, BTreeSet<&'a str>>>,
}

impl<'a> ImageOwners<'a> {
    /// Creates the index of image owners from the database views before and after a change.
    pub const fn new(before: &'a Views, after: &'a Views) -> Self {
        Self {
            before,
            after,
            owners: OnceCell::new(),
        }
    }

    /// Rejects a new image if another group's guest writes to it, as happens when a definition is
    /// copied.
    pub fn check(&self, group: &str, parameters: &Parameters) -> Outcome {
        let known = self.before.groups.get(group).into_iter();
        let known: BTreeSet<Image> = known.flat_map(images_of).collect();
        let images = own_images(parameters);
        for image in images.iter().filter(|one| !known.contains(one)) {
            let owners = self
                .owners
                .get_or_init(|| self.groups_by_image())
                .get(image);
            if let Some(other) = owners.into_iter().flatten().find(|one| **one != group) {
                return Err(Trouble(format!(
                    "{} belongs to the group {other}: give this guest a copy, or mark the disk <shareable/> in both",
                    image.1
                )));
            }
        }
        Ok(())
    }

    fn groups_by_image(&self) -> BTreeMap<Image, BTreeSet<&'a str>> {
        // Even if the change deletes or redefines a guest, the guest keeps writing to its old
        // images until it stops.
        let running = self
            .before
            .groups
            .values()
            .filter(|one| one.node().is_some());
        let remaining = self.after.groups.values().filter(|one| !one.deleting);
        let mut owners: BTreeMap<Image, BTreeSet<&str>> = BTreeMap::new();
        for group in running.chain(remaining) {
            for image in images_of(group) {
                owners.entry(image).or_default().insert(&group.name);
            }
        }
        owners
    }
}

fn images_of(group: &Group) -> impl Iterator<Item = Image> {
    group.guests().flat_map(|one| own_images(&one.parameters))
}

/// Returns the disks that only this guest may write to. Excludes disks that the guest's group
/// provides.
fn own_images(parameters: &Parameters) -> Vec<Image> {
    let Ok(settings) = Settings::new(parameters) else {
        return Vec::new();
    };
    let all = settings
        .definition
        .devices("disk")
        .flat_map(storage::of_disk);
    all.filter(|one| one.access == Access::Exclusive && !settings.is_provided_by_group(&one.name))
        .filter(|one| matches!(one.medium, Medium::Block | Medium::File | Medium::Volume(_)))
        .map(|one| (one.medium, one.name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Definition, Running, find_reverted_images};

    fn find_reverted_image(
        before: &Definition,
        after: &Definition,
        running: &Running,
    ) -> Option<(String, String)> {
        find_reverted_images(before, after, running).pop()
    }

    #[test]
    fn an_image_is_abandoned_once_the_guest_has_run_on_another() {
        let [old, new, unused] =
            ["/old", "/new", "/unused"].map(|one| definition_with_image(one, ""));
        let mut running = Running::default();
        running.files.add_images(old.devices("disk"));
        assert_eq!(find_reverted_image(&new, &old, &running), None);
        running.files.add_images(new.devices("disk"));
        assert_eq!(find_reverted_image(&new, &unused, &running), None);
        for before in [&new, &unused] {
            assert_eq!(
                find_reverted_image(before, &old, &running).unwrap().1,
                "/old"
            );
        }
    }

    fn definition_with_image(image: &str, more: &str) -> Definition {
        let disk = format!("<disk><source file='{image}'/>{more}<target dev='vda'/></disk>");
        let inside = format!("<name>web</name><memory>4096</memory><devices>{disk}</devices>");
        Definition::parse(&format!("<domain type='kvm'>{inside}</domain>")).unwrap()
    }

    #[test]
    fn a_definition_from_before_a_snapshot_or_a_copy_is_outdated() {
        let (old, copy) = (
            definition_with_image("/old", ""),
            definition_with_image("/new", ""),
        );
        let overlay =
            definition_with_image("/new", "<backingStore><source file='/old'/></backingStore>");
        let mut running = Running::of(&old, "", String::new(), String::new());
        let back = Some(("/new".to_owned(), "/old".to_owned()));
        assert_eq!(find_reverted_image(&overlay, &old, &running), back);
        assert_eq!(find_reverted_image(&old, &copy, &running), None);
        running
            .follow_disk_changes(&old, "", &copy.domain, &mut |_| Ok(()))
            .unwrap();
        assert_eq!(find_reverted_image(&copy, &old, &running), back);
        assert_eq!(find_reverted_image(&copy, &copy, &running), None);
    }
}
