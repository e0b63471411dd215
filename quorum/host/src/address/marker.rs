//! A file that marks an address as added by a running process, so that another one can withdraw it.
//!
//! Invariants:
//! * The file exists from before the address is added until after it is removed.
//! * Its creator keeps it locked, so it is unlocked exactly when that process is gone.

use super::withdraw;
use crate::{Outcome, Trouble};
use scsi::host::lock_file::{self, Sharing};
use std::fs::{self, File};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The part of the file's name before the address.
const PREFIX: &str = "address-";

/// How long another process may keep the file locked while it cleans up.
const LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// A locked marker. A drop leaves the file for the next clean-up.
#[derive(Debug)]
pub struct Marker {
    path: PathBuf,
    _locked: File,
}

impl Marker {
    /// Creates the marker in `directory`.
    ///
    /// # Errors
    /// Fails if the file cannot be created, or a running process has it.
    pub fn create(directory: &Path, address: IpAddr) -> Result<Self, Trouble> {
        let path = path_of(directory, address);
        let locked = lock_file::take(&path, Sharing::Exclusive, LOCK_TIMEOUT);
        let _locked = locked.map_err(|error| Trouble(format!("{}: {error}", path.display())))?;
        Ok(Self { path, _locked })
    }

    /// Returns the file's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the marker of an address that is gone.
    pub fn remove(self) {
        let _the_next_clean_up_tries_again = fs::remove_file(&self.path);
    }
}

/// Returns the path of an address's marker, which need not exist.
#[must_use]
pub fn path_of(directory: &Path, address: IpAddr) -> PathBuf {
    directory.join(format!("{PREFIX}{address}"))
}

fn address_of(path: &Path) -> Option<IpAddr> {
    path.file_name()?
        .to_str()?
        .strip_prefix(PREFIX)?
        .parse()
        .ok()
}

/// Withdraws the address of the marker at `path`, even if its creator lives. Returns whether that
/// has worked, or `None` for any other file.
#[must_use]
pub fn silence(path: &Path) -> Option<bool> {
    let address = address_of(path)?;
    Some(
        withdraw(address)
            .and_then(|()| clear(path, address))
            .is_ok(),
    )
}

/// Withdraws the addresses whose markers in `directory` belong to no running process.
///
/// # Errors
/// Fails if such an address cannot be removed.
pub fn clear_abandoned(directory: &Path) -> Outcome {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut markers = entries.filter_map(|it| Some((it.path(), address_of(&it.path())?)));
    markers.try_for_each(|(path, address)| clear(&path, address))
}

fn clear(path: &Path, address: IpAddr) -> Outcome {
    if let Ok(Some(_locked)) = lock_file::try_take(path, Sharing::Exclusive) {
        withdraw(address)?;
        let _the_next_clean_up_tries_again = fs::remove_file(path);
    }
    Ok(())
}
