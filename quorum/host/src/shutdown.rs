#![expect(unsafe_code, reason = "ioctl FS_IOC_SHUTDOWN")]
//! Shuts down a file system, so that it stops writing and returns EIO to its remaining users.
//!
//! After a shutdown, XFS writes nothing at all, and ext4 writes its journal's superblock once. f2fs
//! and newer ntfs3 also support the ioctl. Other file systems return ENOTTY.

use nix::errno::Errno;
use std::fs::File;
use std::os::fd::AsRawFd;

/// Flag that discards cached data, including the journal (`XFS_FSOP_GOING_FLAGS_NOLOGFLUSH`).
const WITHOUT_LOG_FLUSH: u32 = 2;

// linux/fs.h declares this ioctl as _IOR('X', 125, __u32), although the argument is an input to the
// kernel.
nix::ioctl_read!(
    /// Issues `FS_IOC_SHUTDOWN`.
    fs_ioc_shutdown, b'X', 125, u32);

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
