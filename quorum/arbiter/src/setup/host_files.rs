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
        None => Ok((state_dir_of(None), runtime_dir())),
        Some(dir) if disk.paths.iter().all(is_simulated) => {
            Ok((state_dir_of(Some(dir)), dir.join("run")))
        }
        Some(_) => Err(SetupError::NotSimulated),
    }
}

/// Returns the state directory, before [`directories`] can check a simulated host's disk.
#[must_use]
pub fn state_dir_of(simulated_host: Option<&Path>) -> PathBuf {
    simulated_host.map_or_else(state_dir, |dir| dir.join("state"))
}

fn is_simulated(path: &scsi::disk::Path) -> bool {
    let loopback = ["iscsi://127.", "iscsi://[::1]"];
    match path.way {
        AccessMethod::Emulated => true,
        AccessMethod::Iscsi => loopback.iter().any(|start| path.name.starts_with(start)),
        AccessMethod::SgIo | AccessMethod::IocPr | AccessMethod::Nvme => false,
    }
}
