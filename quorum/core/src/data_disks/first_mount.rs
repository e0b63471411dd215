//! Decides whether a file system may still be formatted. Once it has been mounted, an empty device
//! is the wrong device or has lost its data, and a new file system would hide that.

use super::Update;
use crate::kinds::{FILESYSTEM, TypeFacts};
use crate::views::{Edit, Group, Resource, key};

/// Returns whether the resource has the parameter `format`.
#[must_use]
pub fn asks_for_format(resource: &Resource) -> bool {
    is_file_system(resource) && resource.parameters.contains_key("format")
}

/// Returns the change that records the first mount of an online resource, if one is due.
#[must_use]
pub fn first_mount(group: &Group, resource: &Resource) -> Option<Update> {
    let is_due = is_file_system(resource) && !resource.was_mounted;
    is_due.then(|| Update::Mounted(group.name.clone(), resource.name.clone()))
}

/// Records that a file system has been mounted.
pub(crate) fn mark_mounted(edit: &mut Edit<'_>, group: &str, resource: &str) {
    edit.set(
        key(&["groups", group, "resources", resource, "mounted"]),
        true,
    );
}

fn is_file_system(resource: &Resource) -> bool {
    TypeFacts::of(&resource.kind) == FILESYSTEM
}
