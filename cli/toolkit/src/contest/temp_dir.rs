//! A temporary directory for the files of a demo or benchmark.

use crate::common::exit::{Exit, Failure};
use std::path::Path;

/// A directory that is removed on drop. Its name has its purpose, this process and a random part.
pub struct TempDir(tempfile::TempDir);

impl TempDir {
    /// Creates the directory below `TMPDIR`.
    pub fn new(what: &str) -> Result<Self, Failure> {
        let next = format!("specify a writable directory: TMPDIR=DIR qctl {what}");
        Self::below(&std::env::temp_dir(), what, &next)
    }

    /// Creates the directory in memory.
    pub fn in_memory(what: &str) -> Result<Self, Failure> {
        Self::below(Path::new("/dev/shm"), what, "mount a tmpfs on /dev/shm")
    }

    fn below(parent: &Path, what: &str, next: &str) -> Result<Self, Failure> {
        let prefix = format!("qctl-{what}-{}-", std::process::id());
        let created = tempfile::TempDir::with_prefix_in(prefix, parent);
        created.map(Self).map_err(|why| {
            let message = format!("cannot create a temporary directory: {why}");
            Failure::new(Exit::CannotOpen, message, next)
        })
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}
