//! The record of a mount, in the runtime directory. It outlives a process that is killed, so that
//! the next start can clean up ([`crate::site::Leftovers`]).
//!
//! Invariant: the process that has made the mount keeps the record locked. Unlike the locks of the
//! nexuses, this lock is not passed on to the command, so it is free exactly when `qctl` is gone.

use crate::host::boot_id;
use crate::site::Site;
use nix::sys::statvfs::{FsFlags, fstatvfs};
use quorum_host::btrfs;
use quorum_host::mount_calls::{mount_id, unique_mount_id};
use quorum_host::mounts::{self, Table};
use quorum_host::pinned::Pinned;
use quorum_host::stack::Block;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The first part of a record's file name.
const KIND: &str = "mount";

/// The contents of a record.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct Record {
    pub(crate) pid: u32,
    boot: String,
    pub(crate) wwid: String,
    pub(crate) nexuses: Vec<String>,
    /// The block device, without links.
    pub(crate) source: PathBuf,
    /// The mount point, without links.
    pub(crate) at: PathBuf,
    mount: MountId,
}

#[derive(Serialize, Deserialize, Debug)]
struct MountId {
    /// The ID in `mountinfo`, which the kernel gives to the next mount once this one is gone.
    id: u64,
    unique_id: Option<u64>,
    /// The number of the block device.
    device: u64,
}

/// Where a recorded mount is now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Position {
    /// No other mount hides it.
    OnTop,
    /// Its directory leads to another mount.
    Covered,
    /// It has been unmounted.
    Gone,
}

impl MountId {
    /// Finds the mount of `source`. The name identifies btrfs after its device has vanished.
    fn find<'a>(&self, table: &'a Table, source: &Path) -> Option<&'a mounts::Mount> {
        let mut with_id = table.iter().filter(|it| it.id == self.id);
        with_id.find(|it| self.is_device_of(it) || Path::new(&it.source) == source)
    }

    /// The table names any one of the devices of a btrfs.
    fn is_device_of(&self, mount: &mounts::Mount) -> bool {
        let is_member = |all: Vec<Block>| all.contains(&Block::numbered(self.device));
        mount.is_on(self.device) || btrfs::mounted_with(&mount.source).is_some_and(is_member)
    }

    fn position(&self, table: &Table, source: &Path) -> Position {
        let Some(own) = self.find(table, source) else {
            return Position::Gone;
        };
        // Propagation can list a copy of the mount at the same path, which does not cover it.
        let last = table.at(&own.at);
        if last.is_some_and(|it| it.file_system != own.file_system)
            || table
                .iter()
                .any(|it| it.parent == own.id && it.at == own.at)
        {
            Position::Covered
        } else {
            Position::OnTop
        }
    }
}

impl Record {
    /// Returns the valid records of a disk, with their files.
    pub(crate) fn all_of(site: &Site) -> Vec<(PathBuf, Self)> {
        let mut records = site.records::<Self>(KIND);
        records.retain(|(_, record)| record.wwid == site.wwid);
        records
    }

    /// Returns whether the record's IDs have a meaning in this boot.
    pub(crate) fn is_of_this_boot(&self) -> bool {
        boot_id().is_ok_and(|boot| boot == self.boot)
    }

    /// Returns whether the mount point still leads to the recorded mount.
    pub(crate) fn is_mounted(&self) -> io::Result<bool> {
        if !Table::own()?
            .at(&self.at)
            .is_some_and(|it| self.matches(it))
        {
            return Ok(false);
        }
        let root = Pinned::open(&self.at)?;
        if let Some((recorded, found)) = self.mount.unique_id.zip(unique_mount_id(root.as_fd())) {
            return Ok(recorded == found);
        }
        // An operator's mount in the same place may have the same ID, but rarely has these flags.
        let flags = fstatvfs(&root)?.flags();
        Ok(flags.contains(FsFlags::ST_NODEV | FsFlags::ST_NOSUID))
    }

    /// Returns whether a line of a mount table may be the recorded mount.
    pub(crate) fn matches(&self, mount: &mounts::Mount) -> bool {
        mount.id == self.mount.id && self.mount.is_device_of(mount)
    }
}

/// This process's record. Dropping it leaves the file to the next start.
#[derive(Debug)]
pub(crate) struct RecordFile {
    path: PathBuf,
    _locked: File,
    record: Record,
}

impl RecordFile {
    /// Records this process's mount of `source`, whose place is `at`.
    pub(crate) fn create(
        site: &Site,
        source: &Path,
        at: &Path,
        root: BorrowedFd<'_>,
    ) -> io::Result<Self> {
        let record = Record {
            pid: std::process::id(),
            boot: boot_id()?,
            wwid: site.wwid.clone(),
            nexuses: site.nexuses.clone(),
            source: source.canonicalize()?,
            at: at.to_owned(),
            mount: MountId {
                id: mount_id(root)?,
                unique_id: unique_mount_id(root),
                device: fs::metadata(source)?.rdev(),
            },
        };
        let (path, _locked) = site.create_record(KIND, &record)?;
        Ok(Self {
            path,
            _locked,
            record,
        })
    }

    /// Finds this process's mount of `source`.
    pub(crate) fn find<'a>(&self, table: &'a Table, source: &Path) -> Option<&'a mounts::Mount> {
        self.record.mount.find(table, source)
    }

    /// Returns where `table` has this process's mount of `source`.
    pub(crate) fn position(&self, table: &Table, source: &Path) -> Position {
        self.record.mount.position(table, source)
    }

    /// Removes the record of a mount that is gone.
    pub(crate) fn remove(self) {
        let _the_next_start_tries_again = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::{MountId, Position, Table};
    use std::path::Path;

    #[test]
    fn another_mount_in_the_same_place_is_not_the_recorded_one() {
        let recorded = MountId {
            id: 30,
            unique_id: None,
            device: libc::makedev(8, 17),
        };
        let own = "30 1 8:17 / /srv rw - ext4 /dev/none rw";
        for (lines, expected) in [
            ([own, ""], Position::OnTop),
            (
                [own, "31 2 8:17 / /srv rw - ext4 /dev/none rw"],
                Position::OnTop,
            ),
            (
                [own, "31 30 0:50 / /srv rw - tmpfs none rw"],
                Position::Covered,
            ),
            (
                [own, "31 30 8:17 /a /srv rw - ext4 /dev/none rw"],
                Position::Covered,
            ),
            (["30 1 0:50 / /srv rw - tmpfs none rw", ""], Position::Gone),
        ] {
            let table = Table::parse(lines.join("\n"));
            let found = recorded.position(&table, Path::new("/dev/none"));
            assert_eq!(found, expected, "{lines:?}");
        }
    }
}
