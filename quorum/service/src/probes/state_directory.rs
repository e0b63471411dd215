//! Detects a state directory that is full, read-only or missing.
//!
//! Such a node keeps working, but stores neither its replica nor its journal. It reports the fault
//! as a gap in its state, so that every node shows it.

use crate::base::evidence::Probes;
use crate::base::schedule::{Results, Wait};
use nix::sys::statvfs::{FsFlags, statvfs};
use quorum_core::conditions::Probe;
use quorum_core::placement::Gap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Free space below which a directory counts as full.
const FREE_BYTES_MIN: u128 = 1 << 20;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Returns why nothing can be stored in the directory. May block on its file system.
pub(crate) fn fault(directory: &Path) -> Option<String> {
    let found = match statvfs(directory) {
        Ok(found) => found,
        Err(why) => {
            return Some(format!(
                "{} is unusable: {}",
                directory.display(),
                why.desc()
            ));
        }
    };
    let free_bytes = u128::from(found.blocks_available()) * u128::from(found.fragment_size());
    // A file system without a limit reports a total of zero.
    let why = if found.flags().contains(FsFlags::ST_RDONLY) {
        "is read-only"
    } else if found.blocks() > 0 && free_bytes < FREE_BYTES_MIN {
        "is full"
    } else if found.files() > 0 && found.files_available() == 0 {
        "has no free inodes"
    } else {
        return None;
    };
    Some(format!("{} {why}", directory.display()))
}

/// Checks a directory on its own thread, until it is dropped.
#[derive(Default)]
pub(crate) struct Watcher {
    changes: Results<Option<String>>,
    fault: Option<String>,
}

impl Watcher {
    pub(crate) fn start(probes: &Probes, directory: PathBuf) -> io::Result<Self> {
        let watcher = Self::default();
        let changes = watcher.changes.sender();
        let evidence = probes.expect(Probe::StateDirectory, None);
        std::thread::Builder::new()
            .name("state-directory".into())
            .spawn(move || {
                let mut known = None;
                while changes.has_reader() {
                    let found = fault(&directory);
                    if found != known {
                        known.clone_from(&found);
                        changes.send(found);
                    }
                    evidence.renew(CHECK_INTERVAL);
                    std::thread::sleep(CHECK_INTERVAL);
                }
            })?;
        Ok(watcher)
    }

    pub(crate) fn gap(&mut self, wait: &Wait<'_>) -> Option<(Gap, String)> {
        if let Some(fault) = self.changes.take_last(wait) {
            self.fault = fault;
        }
        Some((Gap::StateDirectory, self.fault.clone()?))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn directory_that_cannot_be_inspected_is_a_fault() {
        let fault = super::fault("/dev/null/state".as_ref()).unwrap();
        assert_eq!(fault, "/dev/null/state is unusable: Not a directory");
    }
}
