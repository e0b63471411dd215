//! Checks which disk a name leads to, because `/dev/sdb` may be another disk by now.

use super::SetupError;
use crate::arbiter::has_lock_files;
use scsi::disk::{Disk, has_name, has_typed_name};
use std::path::Path;

/// How to give a disk a WWID.
pub const WWID_CURE: &str =
    "give the disk a WWID on its array or hypervisor (VMware: set disk.EnableUUID = TRUE)";

/// The disk that a name must lead to.
#[derive(Clone, Copy, Debug)]
pub enum ExpectedDisk<'a> {
    /// The caller has no record of the disk.
    Any,
    /// The disk that had this [`unique_name`] when this process first opened it.
    UniqueName(&'a str),
    /// The disk with this WWID, in any spelling. An address is no substitute, since it differs
    /// between hosts.
    Wwid(&'a str),
}

impl ExpectedDisk<'_> {
    /// Refuses any other disk.
    ///
    /// # Errors
    /// [`SetupError::OtherDisk`].
    pub fn check(self, disk: &Disk) -> Result<(), SetupError> {
        let (name, wwid) = (&disk.name, disk.identity.wwid.as_deref());
        let why = match self {
            // A disk may gain a name, and kernels differ in which they take for the WWID.
            Self::UniqueName(expected) if has_name(&disk.identity, expected) => return Ok(()),
            Self::Wwid(expected) if has_typed_name(&disk.identity, expected) => return Ok(()),
            Self::UniqueName(expected) if unique_name(disk) != expected => {
                let found = unique_name(disk);
                format!("{name} now leads to {found} instead of {expected}")
            }
            Self::Wwid(expected) => {
                let found = wwid.unwrap_or("without a name");
                format!("{name} now refers to the disk {found}, not {expected}")
            }
            Self::Any | Self::UniqueName(_) => return Ok(()),
        };
        Err(SetupError::OtherDisk(why))
    }
}

/// Returns the disk's WWID, or else its address, which all device nodes of a path share.
#[must_use]
pub fn unique_name(disk: &Disk) -> String {
    let address = || disk.identity.address.map(|address| address.to_string());
    let name = disk.identity.wwid.clone().or_else(address);
    name.unwrap_or_else(|| disk.name.clone())
}

/// Returns the name under which this host keeps the disk's locks and records. That is its
/// [`unique_name`], unless the disk has gained that since it was first locked in this boot.
/// Otherwise two arbiters could lock one nexus under different names.
#[must_use]
pub fn name_in_files(disk: &Disk, runtime_dir: &Path) -> String {
    let unique = unique_name(disk);
    let mut others = disk.identity.names.iter().filter(|name| **name != unique);
    match others.find(|name| has_lock_files(runtime_dir, name)) {
        Some(earlier) if !has_lock_files(runtime_dir, &unique) => earlier.clone(),
        Some(_) | None => unique,
    }
}

/// Returns the warning of a contender whose disk has no WWID.
#[must_use]
pub fn no_wwid_warning(disk: &Disk) -> String {
    format!(
        "{} has no WWID, so a contender cannot notice that this name leads to another disk or a \
         copy, or that this host has other paths to it; {WWID_CURE}",
        disk.name
    )
}
