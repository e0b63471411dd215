//! A temporary directory that is removed when its test ends.

use std::path::Path;
use tempfile::TempDir;

pub(crate) struct TestDir(TempDir);

impl TestDir {
    pub(crate) fn new(name: &str) -> Self {
        Self(TempDir::with_prefix(format!("quorum-{name}-")).unwrap())
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}
