//! The guards and settings that `qctl arbitrate` and an election need before they contend.

mod drain;

pub use drain::sync_block_devices;

use super::threads;
use crate::arbiter::{Settings, runtime_dir, state_dir};
use crate::block::in_use;
use quorum_protocol::arbitration::Config;
use scsi::disk::{AccessMethod, Disk, Usage};
use scsi::linux::{Roots, claimable_nodes};
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::time::Duration;

/// Timeout for opening the disk, and for each query before an arbiter starts.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// How many times to check whether a block device is in use. Another process may only be probing it
/// briefly.
const IN_USE_CHECKS: u32 = 10;

/// Why this host must not contend for a disk.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The disk is mounted, used as swap or part of a stacked device. Once this host is registered,
    /// nothing blocks their writes, even while another node owns the disk.
    #[error("not started, nothing was sent: {}", describe_usages(.0))]
    InUse(Vec<Usage>),
    /// The disk has an active file system that this process's mount table does not show, such as
    /// one in a container. Registering would let its dirty pages through.
    #[error("not started, nothing was sent: {0}")]
    HiddenMount(String),
    /// A block device of this disk does not open.
    #[error("not started, nothing was sent: timed out opening a block device of {0}")]
    OpenHangs(String),
    /// The disk is also attached as these block devices. They use the kernel's nexus, so nothing
    /// would stop their I/O if this node lost the disk.
    #[error(
        "not started, nothing was changed: the same disk is also attached to this host as {}; a \
         disk arbitrated over iscsi:// must be accessed only through that session",
        .0.join(", ")
    )]
    Attached(Vec<String>),
    /// Writes to this device node are still in flight.
    #[error("not started: timed out flushing this host's pending writes to {0}")]
    FlushHangs(String),
    /// A simulated host has named a real disk.
    #[error(
        "--host-files and QCTL_HOST_FILES are only for disks emulated on this host, because a \
         lock in another directory would not exclude a second arbiter"
    )]
    NotSimulated,
}

fn describe_usages(usages: &[Usage]) -> String {
    let describe = |usage| format!("this disk is in use on this host: {usage}");
    Vec::from_iter(usages.iter().map(describe)).join("; ")
}

/// Refuses a disk to which something else on this host may write. `to_mount` is a further device
/// that must be unused.
///
/// # Errors
/// [`SetupError`].
pub fn refuse_if_used(disk: &Disk, to_mount: Option<&Path>) -> Result<(), SetupError> {
    if !disk.usages.is_empty() {
        return Err(SetupError::InUse(disk.usages.clone()));
    }
    refuse_hidden_mount(disk, to_mount)?;
    if !disk.attached.is_empty() {
        return Err(SetupError::Attached(disk.attached.clone()));
    }
    Ok(())
}

/// Checks only the paths that will be registered, because the disk rejects writes on the others.
fn refuse_hidden_mount(disk: &Disk, to_mount: Option<&Path>) -> Result<(), SetupError> {
    let mut devices = Vec::from_iter(to_mount.map(Path::to_owned));
    for path in &disk.paths {
        let nodes = claimable_nodes(&path.name, &Roots::default());
        devices.extend(nodes.into_iter().map(PathBuf::from));
    }
    // A device that cannot be opened is reported by the code that uses it.
    let probe = |device: &PathBuf| in_use::describe_claimant(device, IN_USE_CHECKS).ok()?;
    match within(2 * OPEN_TIMEOUT, move || devices.iter().find_map(probe)) {
        Some(None) => Ok(()),
        Some(Some(claimant)) => Err(SetupError::HiddenMount(claimant)),
        None => Err(SetupError::OpenHangs(disk.name.clone())),
    }
}

/// Runs `work` on a thread, which is abandoned if it hangs in the kernel.
fn within<T: Send + 'static>(
    timeout: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, result) = channel();
    threads::spawn("setup", move || drop(sender.send(work()))).ok()?;
    result.recv_timeout(timeout).ok()
}

/// Returns the disk's WWID, or else its address, which all device nodes of a path share.
#[must_use]
pub fn unique_name(disk: &Disk) -> String {
    let address = || disk.identity.address.map(|address| address.to_string());
    let name = disk.identity.wwid.clone().or_else(address);
    name.unwrap_or_else(|| disk.name.clone())
}

/// Returns an arbiter's settings, without a watchdog.
///
/// # Errors
/// Refuses a simulated host unless its nexus is independent of the real host. That is true of an
/// emulated disk, and of loopback iSCSI if each simulated host has its own initiator name.
pub fn settings(
    disk: &Disk,
    config: Config,
    simulated_host: Option<&Path>,
) -> Result<Settings, SetupError> {
    let (state_dir, runtime_dir) = match simulated_host {
        None => (state_dir(), runtime_dir()),
        Some(dir) if disk.paths.iter().all(is_simulated) => (dir.join("state"), dir.join("run")),
        Some(_) => return Err(SetupError::NotSimulated),
    };
    Ok(Settings {
        config,
        wwid: unique_name(disk),
        nexuses: Vec::new(),
        state_dir,
        runtime_dir,
        watchdog: None,
    })
}

fn is_simulated(path: &scsi::disk::Path) -> bool {
    let loopback = ["iscsi://127.", "iscsi://[::1]"];
    match path.way {
        AccessMethod::Emulated => true,
        AccessMethod::Iscsi => loopback.iter().any(|start| path.name.starts_with(start)),
        AccessMethod::SgIo | AccessMethod::IocPr | AccessMethod::Nvme => false,
    }
}
