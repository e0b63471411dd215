//! Chooses where an arbiter without a cluster keeps its locks and serial numbers.

use super::{SetupError, name_in_files};
use crate::arbiter::{Settings, runtime_dir, state_dir};
use quorum_protocol::arbitration::Config;
use scsi::disk::{AccessMethod, Disk};
use std::path::{Path, PathBuf};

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
    let (state_dir, runtime_dir) = directories(disk, simulated_host)?;
    Ok(Settings {
        config,
        wwid: name_in_files(disk, &runtime_dir),
        nexuses: Vec::new(),
        state_dir,
        runtime_dir,
        watchdog: None,
    })
}

/// Returns the state directory and the runtime directory.
///
/// # Errors
/// See [`settings`].
pub fn directories(
    disk: &Disk,
    simulated_host: Option<&Path>,
) -> Result<(PathBuf, PathBuf), SetupError> {
    match simulated_host {
        None => Ok((state_dir(), runtime_dir())),
        Some(dir) if disk.paths.iter().all(is_simulated) => {
            Ok((dir.join("state"), dir.join("run")))
        }
        Some(_) => Err(SetupError::NotSimulated),
    }
}

fn is_simulated(path: &scsi::disk::Path) -> bool {
    let loopback = ["iscsi://127.", "iscsi://[::1]"];
    match path.way {
        AccessMethod::Emulated => true,
        AccessMethod::Iscsi => loopback.iter().any(|start| path.name.starts_with(start)),
        AccessMethod::SgIo | AccessMethod::IocPr | AccessMethod::Nvme => false,
    }
}
