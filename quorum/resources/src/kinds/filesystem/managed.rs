//! The mounts that the cluster has made on this host, according to the resources' state files
//! (notes).

use super::super::Place;
use super::super::note::{self, NoteContents, Stage, group_prefix, owner};
use super::NOTES_DIRECTORY;
use super::mount::resolve_mount_point;
use quorum_host::mounts::{Mount, Table};
use std::path::{Path, PathBuf};

/// Formats the detail field of a mount's state file (its note): the mount ID and the fenced disk.
pub(super) fn format_note_detail(mount: Option<&Mount>, fence: Option<&str>) -> String {
    let mount = mount.map_or_else(|| "-".to_owned(), |mount| mount.id.to_string());
    format!("{mount} {}", fence.unwrap_or_default())
}

/// The file systems of the other resources on this host.
pub(super) struct ManagedMounts(Vec<ManagedMount>);

struct ManagedMount {
    at: PathBuf,
    is_of_group: bool,
    is_mounted: bool,
    fence: String,
}

impl ManagedMounts {
    /// Reads the state files (notes) of all resources except the one at `place`.
    pub(super) fn read_all_except(place: &Place) -> Self {
        let (own, group) = (owner(place), format!("{}/", group_prefix(place)));
        let noted = note::read_all_notes(NOTES_DIRECTORY).into_iter();
        let other = |noted: NoteContents| ManagedMount {
            at: resolve_mount_point(Path::new(&noted.thing)),
            is_of_group: noted.owner.starts_with(&group),
            is_mounted: noted.stage != Stage::Inspecting,
            fence: noted.detail.split(' ').skip(1).collect(),
        };
        let others = noted.filter(|noted| noted.owner != own);
        Self(others.map(other).collect())
    }

    /// Returns whether `mount` belongs to another resource.
    pub(super) fn belongs_to_other_resource(&self, mount: &Mount) -> bool {
        let mut others = self.0.iter();
        others.any(|other| other.is_mounted && other.at == mount.at)
    }

    /// Returns whether another resource of the group has mounted the same file system.
    pub(super) fn is_shared_in_group(&self, table: &Table, own: &Mount) -> bool {
        let is_same = |mount: &Mount| mount.file_system == own.file_system && mount.id != own.id;
        table
            .iter()
            .any(|mount| is_same(mount) && self.belongs_to_group(mount))
    }

    /// Returns whether another resource of the group has mounted `disk`.
    pub(super) fn has_disk(&self, table: &Table, disk: &Path) -> bool {
        let is_same =
            |mount: &Mount| self.belongs_to_group(mount) && mount.is_of(disk) == Some(true);
        table.iter().any(is_same)
    }

    /// Returns whether another resource of the group needs this disk to stay fenced.
    pub(super) fn needs_fence(&self, fence: &str) -> bool {
        let mut others = self.0.iter();
        others.any(|other| other.is_of_group && other.fence == fence)
    }

    fn belongs_to_group(&self, mount: &Mount) -> bool {
        let mut others = self.0.iter();
        others.any(|other| other.is_mounted && other.is_of_group && other.at == mount.at)
    }
}
