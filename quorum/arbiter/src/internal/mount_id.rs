#![expect(unsafe_code, reason = "statx with STATX_MNT_ID_UNIQUE")]
//! Reads the ID of a mount that the kernel never reuses, unlike the one in `mountinfo`.

use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd};

/// `STATX_MNT_ID_UNIQUE` of linux/stat.h.
const UNIQUE_ID: u32 = 0x4000;

/// Returns the unique ID of the mount that contains `file`. Returns `None` before Linux 6.8, and if
/// the file system has failed.
#[must_use]
pub fn unique_mount_id(file: BorrowedFd<'_>) -> Option<u64> {
    let mut found = MaybeUninit::<libc::statx>::zeroed();
    let (fd, flags) = (file.as_raw_fd(), libc::AT_EMPTY_PATH);
    // SAFETY: the descriptor is open while it is borrowed, the path is a valid C string, and the
    // buffer has the size that the kernel writes.
    let result = unsafe { libc::statx(fd, c"".as_ptr(), flags, UNIQUE_ID, found.as_mut_ptr()) };
    // SAFETY: the struct has only integers, which were all set to zero.
    let found = unsafe { found.assume_init() };
    (result == 0 && found.stx_mask & UNIQUE_ID != 0).then_some(found.stx_mnt_id)
}
