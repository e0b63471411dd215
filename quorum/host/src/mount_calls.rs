#![expect(
    unsafe_code,
    reason = "fsopen, fsconfig, fsmount, move_mount and statx"
)]
//! Makes a mount in two steps, and reads its IDs.
//!
//! A mount that is not attached yet vanishes with its process. It already has its IDs, so these can
//! be recorded before anything outlives the process.

use nix::errno::Errno;
use std::ffi::{CStr, CString};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

// From linux/mount.h. `FSOPEN_CLOEXEC` and `FSMOUNT_CLOEXEC` are equal.
const CLOSE_ON_EXEC: u32 = 0x1;
const FSCONFIG_SET_STRING: u32 = 1;
const FSCONFIG_CMD_CREATE: u32 = 6;
const NOSUID_AND_NODEV: u32 = 0x2 | 0x4;
const BOTH_PATHS_EMPTY: u32 = 0x4 | 0x40;

/// `STATX_MNT_ID_UNIQUE` of linux/stat.h.
const UNIQUE_ID: u32 = 0x4000;

/// A mount with the options `nosuid` and `nodev` that is in no directory yet.
#[derive(Debug)]
pub struct UnattachedMount(OwnedFd);

impl UnattachedMount {
    /// Mounts `source` with the driver `kind`. Returns `None` before Linux 5.2, and if a filter of
    /// system calls denies this way to mount.
    ///
    /// # Errors
    /// Returns the errors of `mount`, such as `EINVAL` for another type of file system.
    pub fn new(source: &Path, kind: &str) -> Result<Option<Self>, Errno> {
        let c_string = |bytes: &[u8]| CString::new(bytes).map_err(|_| Errno::EINVAL);
        let source = c_string(source.as_os_str().as_bytes())?;
        let kind = c_string(kind.as_bytes())?;
        // SAFETY: the argument is a valid C string.
        let opened = unsafe { libc::syscall(libc::SYS_fsopen, kind.as_ptr(), CLOSE_ON_EXEC) };
        let context = match new_descriptor(opened) {
            Err(Errno::ENOSYS | Errno::EPERM) => return Ok(None),
            opened => opened?,
        };
        configure(&context, FSCONFIG_SET_STRING, Some((c"source", &source)))?;
        configure(&context, FSCONFIG_CMD_CREATE, None)?;
        let fd = context.as_raw_fd();
        // SAFETY: the descriptor is open, and the call takes no pointer.
        let made = unsafe { libc::syscall(libc::SYS_fsmount, fd, CLOSE_ON_EXEC, NOSUID_AND_NODEV) };
        new_descriptor(made).map(|root| Some(Self(root)))
    }

    /// Attaches the mount to a directory.
    ///
    /// # Errors
    /// Returns the kernel's error. The mount is then gone.
    pub fn attach(self, directory: BorrowedFd<'_>) -> Result<(), Errno> {
        let (from, to, empty) = (self.0.as_raw_fd(), directory.as_raw_fd(), c"".as_ptr());
        let call = libc::SYS_move_mount;
        // SAFETY: both descriptors are open, and both paths are valid C strings.
        Errno::result(unsafe { libc::syscall(call, from, empty, to, empty, BOTH_PATHS_EMPTY) })?;
        Ok(())
    }
}

impl AsFd for UnattachedMount {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

fn configure(context: &OwnedFd, command: u32, entry: Option<(&CStr, &CStr)>) -> Result<(), Errno> {
    let none = (std::ptr::null(), std::ptr::null());
    let (key, value) = entry.map_or(none, |(key, value)| (key.as_ptr(), value.as_ptr()));
    let fd = context.as_raw_fd();
    // SAFETY: the descriptor is open, and the pointers are null or valid C strings.
    Errno::result(unsafe { libc::syscall(libc::SYS_fsconfig, fd, command, key, value, 0) })?;
    Ok(())
}

/// Takes the descriptor that a system call has just returned.
fn new_descriptor(result: libc::c_long) -> Result<OwnedFd, Errno> {
    let number = RawFd::try_from(Errno::result(result)?).map_err(|_| Errno::EBADF)?;
    // SAFETY: the descriptor is new, so nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(number) })
}

/// Returns the ID that `mountinfo` has for the mount that contains `file`. The kernel gives it to
/// another mount once this one is gone.
///
/// # Errors
/// Fails if `/proc` cannot be read.
pub fn mount_id(file: BorrowedFd<'_>) -> io::Result<u64> {
    let about = std::fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd()))?;
    let id = about.lines().find_map(|line| line.strip_prefix("mnt_id:"));
    id.and_then(|id| id.trim().parse().ok())
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Like [`mount_id`], for the ID that the kernel never reuses. Returns `None` before Linux 6.8, and
/// if the file system has failed.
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
