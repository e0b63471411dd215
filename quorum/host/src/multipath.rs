//! Fails the writes that multipath has queued for a lost disk, so that they cannot arrive later.

use crate::stack::{Block, entries};
use crate::tools::Run;
use scsi::host::files::{create_dirs, write_public};
use std::collections::BTreeSet;
use std::fs::remove_file;
use std::io::{self};
use std::path::PathBuf;

/// A directory with one file for each map whose queueing a process has turned off. It outlives that
/// process, so that the next one can restore the configured behaviour.
#[derive(Clone, Debug)]
pub struct UnqueuedMaps(pub PathBuf);

impl UnqueuedMaps {
    /// Returns the names of the maps.
    #[must_use]
    pub fn list(&self) -> BTreeSet<String> {
        let names =
            entries(&self.0).filter_map(|path| Some(path.file_name()?.display().to_string()));
        names.collect()
    }

    /// Makes writes to those `disks` that are maps fail while they have no path, and restores the
    /// maps of earlier calls.
    ///
    /// # Errors
    /// Fails if multipathd does not respond.
    pub fn set(&self, disks: impl IntoIterator<Item = Block>, run: &Run<'_>) -> Result<(), String> {
        let maps = disks.into_iter().filter(Block::is_multipath);
        let maps = BTreeSet::from_iter(maps.map(|map| map.read("dm/name")));
        let order =
            |verb: &str, map: &str| run("multipathd", &[verb, "map", map].map(AsRef::as_ref));
        let failed = |why: io::Error| format!("{}: {why}", self.0.display());
        let before = self.list();
        for map in maps.difference(&before) {
            order("disablequeueing", map)?;
            create_dirs(&self.0).map_err(failed)?;
            write_public(self.0.join(map), []).map_err(failed)?;
        }
        for map in before.difference(&maps) {
            if Block::named(&format!("/dev/mapper/{map}")).is_some() {
                order("restorequeueing", map)
                    .map_err(|why| format!("{map} no longer queues writes: {why}"))?;
            }
            crate::files::ignore_missing(remove_file(self.0.join(map))).map_err(&failed)?;
        }
        Ok(())
    }
}
