//! Shuts down the file systems that groups still have on a disk which this node has lost.

use super::super::note::{self, Stage};
use super::NOTES_DIRECTORY;
use super::mount::resolve_mount_point;
use quorum_host::mounts::{Mount, Table, open_root};
use quorum_host::shutdown::shut_down;
use std::io;
use std::path::{Path, PathBuf};

/// A mount that a group has made.
#[derive(Debug)]
pub struct GroupMount {
    /// The group's name.
    pub group: String,
    mount: Mount,
}

impl GroupMount {
    /// Returns the groups' mounts of these devices. The notes that name them outlast the service,
    /// and never name a stranger's mount.
    ///
    /// # Errors
    /// Fails if the mount table cannot be read.
    pub fn all_on(devices: &[PathBuf]) -> io::Result<Vec<Self>> {
        let table = Table::own()?;
        let mut notes = note::read_all_notes(NOTES_DIRECTORY);
        notes.retain(|noted| noted.stage != Stage::Inspecting);
        let mounts = notes.iter().filter_map(|noted| {
            let mount = table
                .at(&resolve_mount_point(Path::new(&noted.thing)))?
                .clone();
            let group = noted.owner.rsplit('/').nth(1)?.to_owned();
            let is_on_them = devices.iter().any(|one| mount.is_of(one) == Some(true));
            is_on_them.then_some(Self { group, mount })
        });
        Ok(mounts.collect())
    }

    /// Discards the cached writes, and fails all further ones. Blocks while multipath queues.
    pub fn shut_down(&self) {
        if let Ok(root) = open_root(&self.mount) {
            // Otherwise the unmount sends the writes, and the disk refuses them.
            let _best_effort = shut_down(&root);
        }
    }
}
