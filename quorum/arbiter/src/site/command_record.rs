//! The record of a command's cgroup, in the runtime directory. With it, the next start ends what is
//! left of the command after `qctl` and the keeper were both killed.
//!
//! Invariants:
//! * The process that has started the command keeps the record locked. The command does not inherit
//!   this lock, so it is free exactly when that `qctl` is gone.
//! * Only the holder of the lock kills, and only in the recorded cgroup of the recorded boot.

use super::Site;
use crate::host::boot_id;
use crate::keeper::Cgroup;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// The first part of a record's file name.
const KIND: &str = "command";

/// The contents of a record.
#[derive(Serialize, Deserialize, Debug)]
pub(super) struct CommandRecord {
    pub(super) pid: u32,
    boot: String,
    wwid: String,
    cgroup: PathBuf,
    /// The directory's inode number, which differs for a later cgroup of the same name.
    cgroup_id: u64,
}

impl CommandRecord {
    /// Returns the files of a disk's valid records.
    pub(super) fn files_of(site: &Site) -> Vec<PathBuf> {
        let records = site.records::<Self>(KIND).into_iter();
        let own = records.filter(|(_, record)| record.wwid == site.wwid);
        own.map(|(path, _)| path).collect()
    }

    /// Returns the command's cgroup, if it still exists.
    pub(super) fn cgroup(&self) -> Option<Cgroup> {
        let is_same = boot_id().ok()? == self.boot
            && fs::metadata(&self.cgroup).ok()?.ino() == self.cgroup_id;
        is_same.then(|| Cgroup::at(self.cgroup.clone()))
    }
}

/// This process's record. It is removed on drop, unless the cgroup is still there.
#[derive(Debug)]
pub(super) struct CommandRecordFile {
    path: PathBuf,
    _locked: File,
    record: CommandRecord,
}

impl CommandRecordFile {
    /// Records the cgroup in which the command is about to start.
    pub(super) fn create(site: &Site, cgroup: &Cgroup) -> io::Result<Self> {
        let record = CommandRecord {
            pid: std::process::id(),
            boot: boot_id()?,
            wwid: site.wwid.clone(),
            cgroup: cgroup.directory().to_owned(),
            cgroup_id: fs::metadata(cgroup.directory())?.ino(),
        };
        let (path, _locked) = site.create_record(KIND, &record)?;
        Ok(Self {
            path,
            _locked,
            record,
        })
    }
}

impl Drop for CommandRecordFile {
    fn drop(&mut self) {
        if self.record.cgroup().is_none() {
            let _the_next_start_tries_again = fs::remove_file(&self.path);
        }
    }
}
