//! The record of a mount and of its command's cgroup, in the runtime directory. It outlives a
//! process that is killed, so that the next start can clean up ([`super::leftovers`]).
//!
//! Invariant: the process that has made the mount keeps the record locked. Unlike the locks of the
//! nexuses, this lock is not passed on to the command, so it is free exactly when `qctl` is gone.

use nix::sys::statvfs::{FsFlags, fstatvfs};
use quorum_arbiter::arbiter::internal::host_file_name;
use quorum_arbiter::block::mounts::{self, Table};
use quorum_arbiter::host::boot_id;
use quorum_arbiter::internal::mount_calls::{mount_id, unique_mount_id};
use quorum_arbiter::internal::pinned::Pinned;
use quorum_arbiter::keeper::Cgroup;
use scsi::internal::lock_file::{self, Sharing};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The first part of a record's file name.
const KIND: &str = "mount";

/// Maximum size of a valid record.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// How long another start may keep a record locked while it inspects it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// An arbitration on this host.
#[derive(Clone, Debug)]
pub(in crate::arbitrate) struct Site {
    /// The directory of its locks.
    pub(in crate::arbitrate) runtime_dir: PathBuf,
    /// The unique name of its disk.
    pub(in crate::arbitrate) wwid: String,
    /// The names under which it locks its nexuses.
    pub(in crate::arbitrate) nexuses: Vec<String>,
}

/// The contents of a record.
#[derive(Serialize, Deserialize, Debug)]
pub(super) struct Record {
    pub(super) pid: u32,
    boot: String,
    pub(super) wwid: String,
    pub(super) nexuses: Vec<String>,
    /// The block device, without links.
    pub(super) source: PathBuf,
    /// The mount point, without links.
    pub(super) at: PathBuf,
    mount: MountId,
    cgroup: Option<CgroupId>,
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
pub(super) enum Position {
    /// No other mount hides it.
    OnTop,
    /// Its directory leads to another mount.
    Covered,
    /// It has been unmounted.
    Gone,
}

impl MountId {
    /// Finds the mount of `source`. The name identifies btrfs after its device has vanished.
    fn position(&self, table: &Table, source: &Path) -> Position {
        let Some(own) = table.iter().find(|it| {
            it.id == self.id && (it.is_on(self.device) || Path::new(&it.source) == source)
        }) else {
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

#[derive(Serialize, Deserialize, Debug)]
struct CgroupId {
    directory: PathBuf,
    /// The directory's inode number, which differs for a later cgroup of the same name.
    id: u64,
}

impl Record {
    /// Returns the valid records of a disk, with their files.
    pub(super) fn all_of(site: &Site) -> Vec<(PathBuf, Self)> {
        let prefix = format!("{KIND}+");
        let entries = fs::read_dir(&site.runtime_dir).into_iter().flatten();
        entries
            .flatten()
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix))
            .filter_map(|entry| Some((entry.path(), Self::read(&File::open(entry.path()).ok()?)?)))
            .filter(|(_, record)| record.wwid == site.wwid)
            .collect()
    }

    pub(super) fn read(file: &File) -> Option<Self> {
        serde_json::from_str(&io::read_to_string(file.take(FILE_BYTES_MAX)).ok()?).ok()
    }

    /// Returns whether the record's IDs have a meaning in this boot.
    pub(super) fn is_of_this_boot(&self) -> bool {
        boot_id().is_ok_and(|boot| boot == self.boot)
    }

    /// Returns the command's cgroup, if it still exists.
    pub(super) fn cgroup(&self) -> Option<Cgroup> {
        let CgroupId { directory, id } = self.cgroup.as_ref()?;
        (fs::metadata(directory).ok()?.ino() == *id).then(|| Cgroup::at(directory.clone()))
    }

    /// Returns whether the mount point still leads to the recorded mount.
    pub(super) fn is_mounted(&self) -> io::Result<bool> {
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
    pub(super) fn matches(&self, mount: &mounts::Mount) -> bool {
        mount.id == self.mount.id && mount.is_on(self.mount.device)
    }
}

/// This process's record. Dropping it leaves the file to the next start.
#[derive(Debug)]
pub(super) struct RecordFile {
    path: PathBuf,
    file: File,
    record: Record,
}

impl RecordFile {
    /// Records this process's mount of `source`, whose place is `at`.
    pub(super) fn create(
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
            cgroup: None,
        };
        // No other process on this host arbitrates over that nexus.
        let nexus = site.nexuses.first().map_or("", String::as_str);
        let name = host_file_name(KIND, &[&site.wwid, nexus]);
        let path = site.runtime_dir.join(name);
        let file = lock_file::take(&path, Sharing::Exclusive, LOCK_TIMEOUT)?;
        file.set_len(0)?;
        let created = Self { path, file, record };
        created.write().map(|()| created)
    }

    /// Adds the cgroup in which the command is about to start.
    pub(super) fn add_cgroup(&mut self, cgroup: &Cgroup) -> io::Result<()> {
        let directory = cgroup.directory().to_owned();
        let id = fs::metadata(&directory)?.ino();
        self.record.cgroup = Some(CgroupId { directory, id });
        self.write()
    }

    /// Returns where `table` has this process's mount of `source`.
    pub(super) fn position(&self, table: &Table, source: &Path) -> Position {
        self.record.mount.position(table, source)
    }

    /// Removes the record of a mount that is gone.
    pub(super) fn remove(self) {
        let _the_next_start_tries_again = fs::remove_file(&self.path);
    }

    /// Overwrites the file in one call. A record only grows, and need not survive its boot.
    fn write(&self) -> io::Result<()> {
        self.file
            .write_all_at(&serde_json::to_vec(&self.record)?, 0)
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
            let table = Table::parse(&lines.join("\n"));
            let found = recorded.position(&table, Path::new("/dev/none"));
            assert_eq!(found, expected, "{lines:?}");
        }
    }
}
