//! Writes a resource's [secrets directory](quorum_resources::secrets) before it starts, and removes
//! the directory when the resource has left this node.

use super::store::ignore_missing;
use crate::base::Context;
use quorum_arbiter::host::node_files::Places;
use quorum_core::resource::{Spec, Unit};
use quorum_core::secret::{SPEC_PARAMETER, SecretUse};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The directories that exist.
pub(super) struct Deliveries {
    root: PathBuf,
    /// Pairs of group name and resource name.
    present: BTreeSet<(String, String)>,
}

impl Deliveries {
    /// Finds the directories of resources that have outlived the previous service.
    pub(super) fn open(places: &Places) -> Self {
        let root = places.delivered_secrets();
        let mut present = BTreeSet::new();
        for group in names_in(&root) {
            present.extend(names_in(&root.join(&group)).map(|resource| (group.clone(), resource)));
        }
        Self { root, present }
    }

    /// Replaces the resource's directory with one that has the current values.
    pub(super) fn prepare(&mut self, cx: &Context, unit: &Unit, spec: &Spec) -> Result<(), String> {
        let key = (unit.group.clone(), unit.resource.clone());
        let directory = self.root.join(&unit.group).join(&unit.resource);
        let failed = |why| format!("cannot write its secrets to {}: {why}", directory.display());
        if self.present.contains(&key) {
            ignore_missing(fs::remove_dir_all(&directory)).map_err(failed)?;
        }
        let Some(entries) = spec.parameters.get(SPEC_PARAMETER) else {
            return Ok(());
        };
        let mut values = Vec::new();
        for entry in entries.split(',') {
            let entry = SecretUse::parse(entry)?;
            values.push((entry, super::read(cx, entry.secret)?));
        }
        let exposed = Vec::from_iter(values.iter().map(|(entry, value)| (*entry, value.expose())));
        self.present.insert(key);
        quorum_resources::secrets::write(&directory, &exposed).map_err(failed)
    }

    /// Removes the directories of resources that are neither assigned to this node nor still
    /// stopping here.
    pub(super) fn prune(&mut self, cx: &Context, is_evicted: bool) {
        let (own_name, own_state) = (cx.node.name_of(cx.me), cx.node.states().get(&cx.me));
        self.present.retain(|(group, resource)| {
            let is_assigned = cx.node.views().groups.get(group).is_some_and(|group| {
                !is_evicted && group.node() == own_name && group.resources.contains_key(resource)
            });
            let report = own_state.and_then(|state| state.groups.get(group));
            if is_assigned || report.is_some_and(|report| report.resources.contains_key(resource)) {
                return true;
            }
            let parent = self.root.join(group);
            let removed = ignore_missing(fs::remove_dir_all(parent.join(resource)));
            let _has_other_resources = fs::remove_dir(parent);
            removed.is_err()
        });
    }
}

fn names_in(directory: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}
