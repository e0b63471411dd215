//! The file in whose modification time systemd records when a timer with `Persistent=` has last
//! elapsed. At the timer's start, systemd makes up for a run that was due since then.

use scsi::host::files::{Readers, create_dirs, create_for};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

const DIRECTORY: &str = "/var/lib/systemd/timers";

fn path(timer: &str) -> PathBuf {
    Path::new(DIRECTORY).join(format!("stamp-{timer}"))
}

/// Returns the time in a timer's stamp, in seconds since 1970.
#[must_use]
pub fn last_run_s(timer: &str) -> Option<u32> {
    let at = fs::metadata(path(timer)).ok()?.modified().ok()?;
    let seconds = at.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs();
    seconds.try_into().ok()
}

/// Advances the stamp to the cluster's record. Without a record it removes the stamp, which lacks
/// the runs of other nodes, so that systemd counts from now.
pub(super) fn prepare(timer: &str, recorded_s: Option<u32>) -> io::Result<()> {
    match (recorded_s, last_run_s(timer)) {
        (None, Some(_)) => fs::remove_file(path(timer)),
        (Some(recorded_s), own) if own < Some(recorded_s) => {
            create_dirs(Path::new(DIRECTORY))?;
            let at = SystemTime::UNIX_EPOCH + Duration::from_secs(recorded_s.into());
            create_for(Readers::Everyone, &path(timer))?.set_modified(at)
        }
        (None, None) | (Some(_), _) => Ok(()),
    }
}
