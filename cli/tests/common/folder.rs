//! A temporary directory for one test, removed on drop.

use nix::sys::statvfs::{FsFlags, statvfs};
use std::path::{Path, PathBuf};
use test_support::Scratch;

pub(crate) struct Folder(pub(crate) Scratch);

impl Folder {
    /// Creates a directory in `CLUSTER_TESTS_DIR`, or else in memory if possible. On a busy
    /// physical disk, a flush can exceed the timeout of the quorum disk's owner. That starts a new
    /// term of ownership, which most tests do not expect.
    pub(crate) fn for_quorum_disks() -> Self {
        let chosen = std::env::var_os("CLUSTER_TESTS_DIR").map(PathBuf::from);
        chosen
            .or_else(usable_shm_directory)
            .map_or_else(Self::new, |parent| Self(Scratch::dir_in(&parent)))
    }

    pub(crate) fn new() -> Self {
        Self(Scratch::dir())
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

/// Returns `/dev/shm` if it has enough space and programs can run from it.
fn usable_shm_directory() -> Option<PathBuf> {
    const FREE_BYTES_MIN: u128 = 2 << 30;
    let path = Path::new("/dev/shm");
    let usage = statvfs(path).ok()?;
    let free = u128::from(usage.blocks_available()) * u128::from(usage.fragment_size());
    let is_restricted = usage
        .flags()
        .intersects(FsFlags::ST_NOEXEC | FsFlags::ST_RDONLY);
    (free >= FREE_BYTES_MIN && !is_restricted).then(|| path.to_owned())
}
