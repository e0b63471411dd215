//! Remembers which disk a name has led to. After a reboot it may lead to another one, whose
//! reservation excludes none of the other hosts.
//!
//! ```text
//!   state_dir/disk+CLUSTER+NAME:   "WWID\n"
//! ```

use super::SetupError;
use crate::arbiter::host_file_name;
use quorum_host::files::{self, DEFAULT_MODE};
use scsi::disk::{AccessMethod, Disk, has_name, has_typed_name};
use scsi::host::files::create_dirs;
use scsi::linux::{Listed, ListedKind, Roots};
use std::path::PathBuf;
use std::{fmt, fs, io};

/// This host's record of the disks for which one cluster has contended.
#[derive(Clone, Debug)]
pub struct KnownDisks {
    /// The directory of the records.
    pub state_dir: PathBuf,
    /// The name of the cluster or election.
    pub cluster: String,
    /// The whole WWID of a disk that the operator accepts in place of the remembered one.
    pub accepted: Option<String>,
}

/// A name that no longer leads to the remembered disk.
#[derive(Debug)]
pub struct MovedDisk {
    /// The name.
    pub name: String,
    /// The WWID that the name has led to.
    pub remembered: String,
    /// The device node that has this WWID now.
    pub now_at: Option<String>,
    /// The WWID that the name leads to, if that disk has one.
    pub found: Option<String>,
    /// The file that has the remembered WWID.
    pub record: PathBuf,
}

impl fmt::Display for MovedDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, remembered) = (&self.name, &self.remembered);
        let found = self.found.as_deref().unwrap_or("a disk without a WWID");
        match &self.now_at {
            Some(node) => write!(f, "the disk {remembered} is now {node}")?,
            None => write!(f, "the disk {remembered} is none of this host's devices")?,
        }
        write!(
            f,
            "; this host has used it as {name}, which now leads to {found}, so a reservation there \
             would not exclude the other hosts"
        )?;
        if self.found.is_none() {
            let record = self.record.display();
            write!(f, "; to use such a disk on purpose, delete {record}")?;
        }
        Ok(())
    }
}

impl KnownDisks {
    pub(super) fn check(&self, disk: &Disk) -> Result<(), SetupError> {
        let is_this_disk = |typed: &String| has_typed_name(&disk.identity, typed);
        if is_exempt(disk) || self.accepted.as_ref().is_some_and(is_this_disk) {
            return Ok(());
        }
        let remembered = self.read(disk)?;
        match remembered.filter(|wwid| !has_name(&disk.identity, wwid)) {
            None => Ok(()),
            Some(remembered) => Err(SetupError::MovedDisk(Box::new(MovedDisk {
                name: disk.name.clone(),
                now_at: device_with(&remembered, scsi::linux::list(&Roots::default())),
                remembered,
                found: disk.identity.wwid.clone(),
                record: self.path(disk),
            }))),
        }
    }

    /// Records a disk that has passed [`Self::check`].
    pub(super) fn remember(&self, disk: &Disk) -> Result<(), SetupError> {
        let Some(wwid) = disk.identity.wwid.as_deref().filter(|_| !is_exempt(disk)) else {
            return Ok(());
        };
        if self.read(disk).is_ok_and(|it| it.as_deref() == Some(wwid)) {
            return Ok(());
        }
        let path = self.path(disk);
        create_dirs(&self.state_dir)
            .and_then(|()| files::replace(&path, DEFAULT_MODE, format!("{wwid}\n").as_bytes()))
            .map_err(|source| SetupError::Record { path, source })
    }

    fn read(&self, disk: &Disk) -> Result<Option<String>, SetupError> {
        let path = self.path(disk);
        match fs::read_to_string(&path) {
            // A WWID may end with spaces.
            Ok(line) => Ok(Some(line.trim_end_matches('\n').to_owned())),
            Err(error) if is_absent(&error) => Ok(None),
            Err(source) => Err(SetupError::Record { path, source }),
        }
    }

    fn path(&self, disk: &Disk) -> PathBuf {
        let name = host_file_name("disk", &[&self.cluster, &disk.name]);
        self.state_dir.join(name)
    }
}

fn is_absent(error: &io::Error) -> bool {
    [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind())
}

/// An emulated disk is exempt, because its file is often created anew.
fn is_exempt(disk: &Disk) -> bool {
    (disk.paths.iter()).all(|path| path.way == AccessMethod::Emulated)
}

/// Returns the node of the disk with this WWID, and prefers a multipath map to its paths.
pub(super) fn device_with(wwid: &str, devices: Vec<Listed>) -> Option<String> {
    let matching = (devices.into_iter()).filter(|device| has_name(&device.identity, wwid));
    let best = matching.min_by_key(|device| device.kind != ListedKind::Multipath);
    best.map(|device| device.node)
}

#[cfg(test)]
mod tests {
    use super::{Listed, ListedKind, MovedDisk, device_with};
    use scsi::disk::Identity;

    #[test]
    fn a_refusal_begins_with_the_map_of_the_remembered_disk() {
        let device = |node: &str, kind, wwid: &str| Listed {
            node: node.to_owned(),
            generic: None,
            kind,
            paths: Vec::new(),
            identity: Identity {
                wwid: Some(wwid.to_owned()),
                ..Identity::default()
            },
            usages: Vec::new(),
        };
        let devices = vec![
            device("/dev/sdb", ListedKind::Scsi, "naa.2"),
            device("/dev/sdc", ListedKind::Scsi, "naa.1"),
            device("/dev/dm-4", ListedKind::Multipath, "naa.1"),
        ];
        assert_eq!(device_with("naa.3", devices.clone()), None);
        let moved = MovedDisk {
            name: "/dev/sdb".to_owned(),
            remembered: "naa.1".to_owned(),
            now_at: device_with("naa.1", devices),
            found: Some("naa.2".to_owned()),
            record: "record".into(),
        };
        let text = moved.to_string();
        assert!(
            text.starts_with("the disk naa.1 is now /dev/dm-4;"),
            "{text}"
        );
    }
}
