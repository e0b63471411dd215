//! Remembers the highest epoch that this host has seen in a disk's log, in the state directory.
//!
//! A log that was restored or created again has forgotten epochs, which other systems still use to
//! refuse an old owner. The file is not synced, because it only backs up what the log records.

use crate::arbiter::{Settings, host_file_name};
use qlog::Epoch;
use scsi::disk::{AccessMethod, Disk};
use scsi::host::files::{Readers, create_dirs, open_for};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The constant length of the file, so that one write replaces all of it.
const FILE_BYTES: u8 = 21;

/// The file for one cluster's log on one disk.
#[derive(Clone, Debug)]
pub struct EpochFile(Option<PathBuf>);

impl EpochFile {
    /// Remembers nothing.
    pub const NONE: Self = Self(None);

    /// Returns the file for the log of `cluster`. An emulated disk that is deleted comes back with
    /// the same WWID, so only a simulated host remembers one.
    #[must_use]
    pub fn of(disk: &Disk, cluster: &str, settings: &Settings, is_simulated_host: bool) -> Self {
        let is_emulated = (disk.paths.iter()).all(|path| path.way == AccessMethod::Emulated);
        let name = host_file_name("epoch", &[cluster, &settings.wwid]);
        Self((is_simulated_host || !is_emulated).then(|| settings.state_dir.join(name)))
    }

    /// Returns the highest epoch, or `None` if this host has never seen the log.
    #[must_use]
    pub fn highest(&self) -> Option<Epoch> {
        let file = File::open(self.0.as_ref()?).ok()?;
        let text = io::read_to_string(file.take(FILE_BYTES.into())).unwrap_or_default();
        Some(Epoch(text.trim().parse().unwrap_or(0)))
    }

    /// Stores `epoch`, unless the file has a higher one.
    ///
    /// # Errors
    /// Returns a warning for the operator.
    pub fn raise_to(&self, epoch: Epoch) -> Result<(), String> {
        let Some(path) = self.0.as_ref().filter(|_| self.highest() < Some(epoch)) else {
            return Ok(());
        };
        write(path, epoch).map_err(|error| {
            format!(
                "cannot write {} ({error}), so this host will not notice if the log is replaced",
                path.display()
            )
        })
    }
}

fn write(path: &Path, epoch: Epoch) -> io::Result<()> {
    path.parent().map_or(Ok(()), create_dirs)?;
    let mut options = File::options();
    options.write(true).create(true).truncate(false);
    let line = format!("{:<1$}\n", epoch.0, usize::from(FILE_BYTES) - 1);
    open_for(Readers::Writers, &mut options, path)?.write_all_at(line.as_bytes(), 0)
}
