//! Marker files for the groups that an operator has put on maintenance hold. Each resource's worker
//! process looks for its group's file before each health check.

use quorum_core::SharedMap;
use quorum_core::views::Group;
use quorum_host::files::ignore_missing;
use scsi::host::files::{create_dirs, write_public};
use std::collections::BTreeSet;
use std::fs::{read_dir, remove_file};
use std::io::{self};
use std::path::PathBuf;

/// A directory with one file for each of this node's groups on maintenance hold, named after the
/// group. Like the worker processes, the files outlive the service.
#[derive(Debug)]
pub(crate) struct HeldGroupFiles {
    dir: PathBuf,
    /// The names of the files.
    held: BTreeSet<String>,
    /// The groups at the last successful update.
    known: SharedMap<String, Group>,
}

impl HeldGroupFiles {
    pub(crate) fn open(dir: PathBuf) -> io::Result<Self> {
        create_dirs(&dir)?;
        let names = read_dir(&dir)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        Ok(Self {
            held: names.collect(),
            dir,
            known: SharedMap::default(),
        })
    }

    /// Creates and removes files for the groups that have changed. `node` is this node.
    pub(crate) fn update(
        &mut self,
        node: &str,
        groups: &SharedMap<String, Group>,
    ) -> io::Result<()> {
        // The files of an earlier incarnation may belong to groups that no longer exist.
        let inherited = self.known.is_empty().then(|| self.held.clone());
        let changed = groups.changed_since(&self.known);
        for name in inherited.iter().flatten().chain(changed) {
            let is_held = groups
                .get(name)
                .is_some_and(|group| group.held && group.node() == Some(node));
            if is_held && !self.held.contains(name) {
                write_public(self.dir.join(name), "")?;
                self.held.insert(name.clone());
            } else if !is_held && self.held.contains(name) {
                ignore_missing(remove_file(self.dir.join(name)))?;
                self.held.remove(name);
            }
        }
        self.known = groups.clone();
        Ok(())
    }
}
