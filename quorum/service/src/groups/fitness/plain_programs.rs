//! The programs of commands without launch parameters. A missing one keeps no group from a node,
//! because an earlier resource may install it. They are looked up to notice a hung mount.

use super::comes_with_group;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::{Group, Resource, Views};
use quorum_resources::launch;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Maximum number of lookups in one directory, which thousands of groups may share.
pub(super) const LOOKUPS_MAX: usize = 16;

/// The number of programs in each directory.
#[derive(Default)]
pub(super) struct PlainPrograms(BTreeMap<PathBuf, usize>);

impl PlainPrograms {
    /// Returns the resource's program if it should be looked up.
    pub(super) fn select(
        &mut self,
        views: &Views,
        group: &Group,
        resource: &Resource,
    ) -> Option<PathBuf> {
        if !TypeFacts::of(&resource.kind).is_command() || launch::is_needed(&resource.parameters) {
            return None;
        }
        let program = shlex::Shlex::new(resource.parameters.get("command")?).next()?;
        if !program.starts_with('/') || comes_with_group(views, group, &program) {
            return None;
        }
        let program = PathBuf::from(program);
        let count = self.0.entry(program.parent()?.to_owned()).or_default();
        *count += 1;
        (*count <= LOOKUPS_MAX).then_some(program)
    }
}
