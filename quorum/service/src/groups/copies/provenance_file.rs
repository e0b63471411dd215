//! Keeps a copy's [`Provenance`] across reboots.

use quorum_core::copies::Provenance;
use quorum_resources::kinds::standby::files;
use scsi::host::files::{Readers, create_for};
use std::path::PathBuf;

pub(super) struct ProvenanceFile {
    path: PathBuf,
    value: Option<Provenance>,
    is_stored: bool,
}

impl ProvenanceFile {
    /// Reads the file. One that exists but cannot be understood proves nothing.
    pub(super) fn open(path: PathBuf) -> Self {
        let stored = || files::read(&path)?.parse().ok();
        Self {
            value: path.exists().then(|| stored().unwrap_or_default()),
            is_stored: true,
            path,
        }
    }

    pub(super) const fn get(&self) -> Option<Provenance> {
        self.value
    }

    /// Stores the provenance. A full system disk must not stop replication, so after a failure the
    /// outdated proof is erased instead, and the next call tries again.
    pub(super) fn set(&mut self, value: Option<Provenance>) {
        if std::mem::replace(&mut self.value, value) == value && self.is_stored {
            return;
        }
        self.is_stored = match value {
            Some(value) => files::put_durably(&self.path, &value.to_string()).is_ok(),
            None => files::remove(&self.path).is_ok(),
        };
        if !self.is_stored {
            let _has_no_remedy =
                create_for(Readers::Owner, &self.path).and_then(|file| file.sync_all());
        }
    }
}
