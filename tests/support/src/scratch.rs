//! Temporary files of a test, which go even if it fails.

use std::ffi::OsStr;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// A path in a directory of its own. That directory is removed on drop.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
    _dir: TempDir,
}

impl Scratch {
    /// Returns an empty directory.
    #[must_use]
    pub fn dir() -> Self {
        Self::dir_in(&std::env::temp_dir())
    }

    /// Returns an empty directory below `parent`.
    #[must_use]
    pub fn dir_in(parent: &Path) -> Self {
        let _dir = TempDir::with_prefix_in("qctl-test-", parent).expect("a temporary directory");
        let path = _dir.path().to_owned();
        Self { path, _dir }
    }

    /// Returns a path at which nothing exists yet.
    #[must_use]
    pub fn vacant() -> Self {
        let mut scratch = Self::dir();
        scratch.path.push("scratch");
        scratch
    }
}

impl Deref for Scratch {
    type Target = PathBuf;

    fn deref(&self) -> &PathBuf {
        &self.path
    }
}

impl AsRef<Path> for Scratch {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

impl AsRef<OsStr> for Scratch {
    fn as_ref(&self) -> &OsStr {
        self.path.as_ref()
    }
}
