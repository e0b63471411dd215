//! Stores each group's holdings until the next boot, for a restarted service and for workers.

use crate::kinds::{Outcome, Place, Trouble};
use quorum_arbiter::host::confined_runtime_dir;
use quorum_core::data_disks::Holdings;
use quorum_core::resource::Unit;
use quorum_host::files::publish;
use quorum_host::multipath::UnqueuedMaps;
use quorum_host::stack::entries;
use scsi::host::files::create_dirs;
use std::fs::{read, remove_file};
use std::io::{self, ErrorKind};
use std::path::PathBuf;

const GROUPS: &str = "groups";
const MOUNTED: &str = "mounted";
const UNQUEUED: &str = "unqueued";

/// The directory of one node.
#[derive(Clone, Debug)]
pub struct Store(PathBuf);

impl Store {
    /// Returns the store of this host, without creating it. A node can be renamed while its groups
    /// run, so its name is not part of the path.
    #[must_use]
    pub fn of(cluster: &str) -> Self {
        Self(confined_runtime_dir().join(format!("data-disks/{cluster}")))
    }

    /// Returns the store for the quorum disk, whose queueing another thread controls.
    #[must_use]
    pub fn of_quorum_disk(cluster: &str) -> Self {
        Self(Self::of(cluster).0.join("quorum-disk"))
    }

    /// Reads the holdings of all groups.
    pub fn list(&self) -> impl Iterator<Item = Holdings> + use<> {
        // A file that is being written has no group's name yet.
        let is_named = |path: &PathBuf| {
            path.file_name()
                .is_some_and(|name| !name.as_encoded_bytes().starts_with(b"."))
        };
        entries(&self.0.join(GROUPS))
            .filter(is_named)
            .filter_map(|path| Holdings::from_bytes(&read(path).ok()?))
    }

    /// Replaces a group's holdings atomically.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn save(&self, holdings: &Holdings) -> Outcome {
        self.put(GROUPS, &holdings.group, Some(&holdings.to_bytes()))
    }

    /// Removes a group's holdings.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn remove(&self, group: &str) -> Outcome {
        self.put(GROUPS, group, None)
    }

    pub(super) fn holdings(&self, group: &str) -> Option<Holdings> {
        Holdings::from_bytes(&read(self.0.join(GROUPS).join(group)).ok()?)
    }

    /// Passes to the unit's worker whether its file system has been mounted before.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    pub fn set_mounted(&self, unit: &Unit, was_mounted: bool) -> Outcome {
        let name = format!("{} {}", unit.group, unit.resource);
        let assignment = unit.assignment.to_string();
        self.put(MOUNTED, &name, was_mounted.then_some(assignment.as_bytes()))
    }

    pub(super) fn unqueued_maps(&self) -> UnqueuedMaps {
        UnqueuedMaps(self.0.join(UNQUEUED))
    }

    fn put(&self, kind: &str, name: &str, bytes: Option<&[u8]>) -> Outcome {
        let path = self.0.join(kind).join(name);
        let unless_gone =
            |why: io::Error| (why.kind() == ErrorKind::NotFound).then_some(()).ok_or(why);
        let done = match bytes {
            Some(bytes) => create_dirs(self.0.join(kind)).and_then(|()| publish(&path, bytes)),
            None => remove_file(&path).or_else(unless_gone),
        };
        done.map_err(|why| Trouble(format!("{}: {why}", path.display())))
    }
}

/// Returns the holdings of a resource's group, if the service takes and releases its disks.
pub(in crate::kinds) fn holdings_at(place: &Place) -> Option<Holdings> {
    Store::of(&place.cluster)
        .holdings(&place.group)
        .filter(|held| !held.is_legacy && held.assignment.to_string() == place.assignment)
}

/// Returns whether the service has forbidden this resource to format.
pub(in crate::kinds) fn was_mounted(place: &Place) -> bool {
    let name = format!("{} {}", place.group, place.resource);
    match read(Store::of(&place.cluster).0.join(MOUNTED).join(name)) {
        Ok(assignment) => assignment == place.assignment.as_bytes(),
        Err(why) => why.kind() != ErrorKind::NotFound,
    }
}
