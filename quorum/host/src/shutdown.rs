#![expect(unsafe_code, reason = "ioctl FS_IOC_SHUTDOWN")]
//! Shuts down a file system, so that it stops writing and returns EIO to its remaining users.
//!
//! After a shutdown, XFS writes nothing at all, and ext4 writes its journal's superblock once. f2fs
//! and newer ntfs3 and btrfs also support the ioctl. Other file systems return ENOTTY.

use crate::mounts::{Mount, Table, open_root};
use nix::errno::Errno;
use scsi::hash::fnv1a64;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::{fmt, io};

/// Flag that discards cached data, including the journal (`XFS_FSOP_GOING_FLAGS_NOLOGFLUSH`).
const WITHOUT_LOG_FLUSH: u32 = 2;

// linux/fs.h declares this ioctl as _IOR('X', 125, __u32), although the argument is an input to the
// kernel.
nix::ioctl_read!(
    /// Issues `FS_IOC_SHUTDOWN`.
    fs_ioc_shutdown,
    b'X',
    125,
    u32
);

/// Tests for writability by creating an unnamed file, which leaves no trace. After an error, a file
/// system may reject all writes, yet older kernels still list it as writable.
#[must_use]
pub fn is_writable(at: &Path) -> bool {
    let mut nameless = File::options();
    nameless.write(true).custom_flags(libc::O_TMPFILE);
    let refused = nameless.open(at).err().and_then(|why| why.raw_os_error());
    // Only these errors indicate a failed file system. A healthy file system may be full, or lack
    // `O_TMPFILE`.
    let refused = refused.map(Errno::from_raw);
    !matches!(refused, Some(Errno::EROFS | Errno::EIO | Errno::EUCLEAN))
}

/// Shuts down the file system that contains `within`. The caller must check that it is the right
/// file system, because only a new mount undoes a shutdown.
///
/// # Errors
/// Fails if the file system does not support a shutdown.
pub fn shut_down(within: &File) -> Result<(), Errno> {
    let mut flags = WITHOUT_LOG_FLUSH;
    // SAFETY: the descriptor is open as long as `within` is borrowed, and the argument points to a
    // valid local u32.
    unsafe { fs_ioc_shutdown(within.as_raw_fd(), &raw mut flags) }?;
    Ok(())
}

/// Names a mount to another process in a few bytes. The kernel reuses the ID of a mount and the
/// number of a btrfs, so the key also covers the device's name and the mount point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MountKey(u64);

impl From<&Mount> for MountKey {
    fn from(mount: &Mount) -> Self {
        let identity = (mount.id, mount.file_system, &mount.source, &mount.at);
        Self(fnv1a64(format!("{identity:?}").as_bytes()))
    }
}

impl fmt::Display for MountKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl MountKey {
    /// Parses what `Display` has written.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(Self)
    }

    /// Shuts the mount's file system down, if the mount still exists.
    ///
    /// # Errors
    /// Fails if another mount covers it, or if it does not support a shutdown.
    pub fn shut_down(self) -> io::Result<()> {
        let table = Table::own()?;
        let mount = table.iter().find(|one| Self::from(*one) == self);
        mount.map_or(Ok(()), |mount| Ok(shut_down(&open_root(mount)?)?))
    }
}
