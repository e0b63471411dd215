//! A temporary directory for the files of a demo or benchmark.

use crate::common::exit::{Exit, Failure};
use std::path::{Path, PathBuf};

/// The standard in-memory file system on Linux.
const IN_MEMORY_DIR: &str = "/dev/shm";

/// A directory that is removed on drop.
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates a directory named after its purpose and this process.
    pub fn new(what: &str) -> Result<Self, Failure> {
        let path = std::env::temp_dir().join(format!("qctl-{what}-{}", std::process::id()));
        std::fs::create_dir(&path).map_err(|error| {
            Failure::new(
                Exit::CannotOpen,
                format!("cannot create {}: {error}", path.display()),
                format!("specify a writable directory: TMPDIR=DIR qctl {what}"),
            )
        })?;
        Ok(Self(path))
    }

    /// Creates the directory in memory if possible, and otherwise falls back to [`Self::new`].
    pub fn in_memory(what: &str) -> Result<Self, Failure> {
        let path = Path::new(IN_MEMORY_DIR).join(format!("qctl-{what}-{}", std::process::id()));
        match std::fs::create_dir(&path) {
            Ok(()) => Ok(Self(path)),
            Err(_) => Self::new(what),
        }
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _best_effort = std::fs::remove_dir_all(&self.0);
    }
}
