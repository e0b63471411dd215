//! Stores whether each running resource has passed its check. Like the resources, the files outlive
//! the service but not a reboot.

use crate::groups::monitors::units::{parse_tag, tag_of};
use quorum_core::health_check::Readiness;
use quorum_core::resource::Unit;
use quorum_host::files::ignore_missing;
use quorum_net::files;
use scsi::host::files::{create_dirs, write_public};
use std::fs;
use std::io::{self};
use std::path::PathBuf;

/// The contents of a file before the first pass. Afterwards it holds the check's digest.
const AWAITED: &str = "awaited";

const FILE_BYTES_MAX: u64 = 64;

/// A directory with one file for each resource, named after the resource's tag.
pub(super) struct ReadinessFiles(PathBuf);

impl ReadinessFiles {
    pub(super) fn open(dir: PathBuf) -> io::Result<Self> {
        create_dirs(&dir)?;
        Ok(Self(dir))
    }

    /// Reads all files. A damaged one counts as unproven, which neither stops nor fails a resource.
    pub(super) fn load(&self) -> io::Result<impl Iterator<Item = (Unit, Readiness)>> {
        Ok(fs::read_dir(&self.0)?.flatten().filter_map(|entry| {
            let unit = parse_tag(entry.file_name().to_str()?)?;
            let bytes = files::read(&entry.path(), FILE_BYTES_MAX).ok()??;
            let readiness = match &*String::from_utf8_lossy(&bytes) {
                AWAITED => Readiness::Awaited,
                digest => digest
                    .parse()
                    .map_or(Readiness::Unproven, Readiness::Passed),
            };
            Some((unit, readiness))
        }))
    }

    pub(super) fn store(&self, unit: &Unit, readiness: Option<Readiness>) -> io::Result<()> {
        let file = self.0.join(tag_of(unit));
        match readiness {
            Some(Readiness::Awaited) => write_public(file, AWAITED),
            Some(Readiness::Passed(digest)) => write_public(file, digest.to_string()),
            Some(Readiness::Unproven) | None => ignore_missing(fs::remove_file(file)),
        }
    }
}
