//! Checks what else on this host may write to a disk.

use super::{DeviceStack, OPEN_TIMEOUT, SetupError, open_files, within};
use quorum_host::in_use;
use scsi::disk::Disk;
use std::path::{Path, PathBuf};

/// How many times to check whether a block device is in use. Another process may only be probing it
/// briefly.
const IN_USE_CHECKS: u32 = 10;

/// Whether anything else on this host may use the disk when a term begins.
#[derive(Clone, Copy, Debug)]
pub enum LocalUse<'a> {
    /// A disk in use is refused, and the pending writes of earlier users are flushed.
    Refused {
        /// A further device that must be unused, because the owner will mount it.
        to_mount: Option<&'a Path>,
    },
    /// A cluster's group may have a file system on the quorum disk, which stays mounted while the
    /// service restarts or the disk pauses. With such a writer, the arbiter only continues this
    /// host's reservation, and refuses to register once another key may have held the disk.
    WhileHeld,
}

impl LocalUse<'_> {
    pub(super) fn check(self, disk: &Disk) -> Result<(), SetupError> {
        match self {
            Self::Refused { to_mount } => refuse_if_used(disk, to_mount),
            Self::WhileHeld => Ok(()),
        }
    }
}

fn refuse_if_used(disk: &Disk, to_mount: Option<&Path>) -> Result<(), SetupError> {
    if !disk.usages.is_empty() {
        return Err(SetupError::InUse(disk.usages.clone()));
    }
    refuse_hidden_mount(disk, to_mount)?;
    if !disk.attached.is_empty() {
        return Err(SetupError::Attached(disk.attached.clone()));
    }
    let stack = DeviceStack::on(disk.paths.iter().map(|path| path.name.as_str()));
    let nodes = Vec::from_iter(stack.nodes());
    match within(OPEN_TIMEOUT, move || open_files::find_writer(&nodes)) {
        Some(None) => Ok(()),
        Some(Some(writer)) => Err(SetupError::OpenForWriting(writer)),
        None => Err(SetupError::OpenHangs(disk.name.clone())),
    }
}

/// Checks only the paths that will be registered, because the disk rejects writes on the others.
fn refuse_hidden_mount(disk: &Disk, to_mount: Option<&Path>) -> Result<(), SetupError> {
    let mut devices = Vec::from_iter(to_mount.map(Path::to_owned));
    let stack = DeviceStack::on(disk.paths.iter().map(|path| path.name.as_str()));
    devices.extend(stack.unstacked_nodes());
    // A device that cannot be opened is reported by the code that uses it.
    let probe = |device: &PathBuf| in_use::describe_claimant(device, IN_USE_CHECKS).ok()?;
    match within(2 * OPEN_TIMEOUT, move || devices.iter().find_map(probe)) {
        Some(None) => Ok(()),
        Some(Some(claimant)) => Err(SetupError::HiddenMount(claimant)),
        None => Err(SetupError::OpenHangs(disk.name.clone())),
    }
}
