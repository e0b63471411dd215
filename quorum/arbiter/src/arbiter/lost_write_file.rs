//! Remembers a lost write beyond its term and its process, in the runtime directory.
//!
//! On some arrays, registering one path admits the writes of another. If a term ends with a write
//! that is neither fenced nor drained, the node's next term would let that write land, many epochs
//! later. So no arbiter starts until the path responds, or the target must have dropped it. The
//! file also exists while a write is in flight, which is lost if the process is killed.

use super::Settings;
use super::names::file_name;
use crate::host::now;
use crate::lun::Lun;
use scsi::host::files::write_public;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::PathBuf;

/// Seconds after which a target is trusted to have dropped a silent connection. LIO needs 45.
const DROPPED_AFTER_S: u64 = 60;

/// A bound on the file, which has the seconds since boot and the name of a path.
const FILE_BYTES_MAX: u64 = 4096;

#[derive(Debug)]
pub(super) struct LostWriteFile(PathBuf);

impl LostWriteFile {
    pub(super) fn of(settings: &Settings) -> Self {
        let node = settings.config.node.0.to_string();
        let name = file_name("lost-write", &[&settings.wwid, &node]);
        Self(settings.runtime_dir.join(name))
    }

    pub(super) fn record(&self, path: &str) {
        // The write's own term is safe without the file.
        let _best_effort = write_public(&self.0, format!("{} {path}", seconds_since_boot()));
    }

    pub(super) fn clear(&self) {
        let _expires_anyway = fs::remove_file(&self.0);
    }

    /// Fails if a write of an earlier term may still arrive. The nexuses must be locked.
    pub(super) fn check_drained(&self, lun: &Lun) -> io::Result<()> {
        let Some((age_s, path)) = self.read() else {
            return Ok(());
        };
        if age_s <= DROPPED_AFTER_S && !lun.paths().responds(&path) {
            let left_s = DROPPED_AFTER_S + 1 - age_s;
            return Err(io::Error::other(format!(
                "an unanswered write on {path} may still arrive; repair that path, or wait {left_s} s"
            )));
        }
        self.clear();
        Ok(())
    }

    fn read(&self) -> Option<(u64, String)> {
        let text = io::read_to_string(File::open(&self.0).ok()?.take(FILE_BYTES_MAX)).ok()?;
        let (lost_at, path) = text.split_once(' ')?;
        let age_s = seconds_since_boot().checked_sub(lost_at.parse().ok()?)?;
        Some((age_s, path.to_owned()))
    }
}

fn seconds_since_boot() -> u64 {
    now().elapsed_since_zero().as_secs()
}
