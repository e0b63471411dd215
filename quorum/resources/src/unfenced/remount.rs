#![expect(unsafe_code, reason = "fspick and fsconfig in a forked child")]
//! Flushes one NFS mount without any request to its server besides the writes themselves.
//!
//! `syncfs(2)` needs an open file, and opening one asks the server. `sync(2)` also waits for the
//! server's other mounts, which the same gate blocks. A remount flushes only its own file system,
//! and the NFS client does that before it rejects a changed option.

use nix::errno::Errno;
use std::ffi::{CStr, CString, c_char, c_uint};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::ptr::null;

// From linux/mount.h.
const FSPICK_NO_AUTOMOUNT: c_uint = 4;
const FSCONFIG_SET_STRING: c_uint = 1;
const FSCONFIG_CMD_RECONFIGURE: c_uint = 7;

/// Flushes the NFS mount at `mount_point` in a child process. Fails before Linux 5.9.
#[expect(clippy::disallowed_methods, reason = "a flush cannot be killed")]
pub(super) fn flush_nfs(mount_point: &Path) -> io::Result<()> {
    let path = CString::new(mount_point.as_os_str().as_bytes())?;
    let hook = move || {
        let code = attempt_remount(&path).map_or_else(|why| why as i32, |()| 0);
        // SAFETY: `_exit` runs no code of this program.
        unsafe { libc::_exit(code) }
    };
    // The hook exits, so this program never runs.
    let mut child = Command::new("false");
    child.stdin(Stdio::null());
    child.stdout(Stdio::null()).stderr(Stdio::null());
    // SAFETY: the hook only makes system calls, and neither allocates nor locks.
    unsafe { child.pre_exec(hook) };
    match child.status()?.code().unwrap_or(libc::EINTR) {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

/// Runs in the forked child. A flush may outlive the service, so it must not hold its locks.
fn attempt_remount(path: &CStr) -> nix::Result<()> {
    // SAFETY: the child exits without using any of these descriptors again.
    Errno::result(unsafe { libc::syscall(libc::SYS_close_range, 3, c_uint::MAX, 0) })?;
    let (path, flags) = (path.as_ptr(), FSPICK_NO_AUTOMOUNT);
    // SAFETY: `path` points to a C string that outlives the call.
    let context = unsafe { libc::syscall(libc::SYS_fspick, libc::AT_FDCWD, path, flags) };
    let context = Errno::result(context)?;
    let configure = |command: c_uint, key: *const c_char, value: *const c_char| {
        // SAFETY: both calls below pass static C strings or null pointers.
        Errno::result(unsafe { libc::syscall(libc::SYS_fsconfig, context, command, key, value, 0) })
    };
    // The value is valid, but no mount uses it.
    configure(
        FSCONFIG_SET_STRING,
        c"retrans".as_ptr(),
        c"987654321".as_ptr(),
    )?;
    match configure(FSCONFIG_CMD_RECONFIGURE, null(), null()) {
        Ok(_) | Err(Errno::EINVAL) => Ok(()),
        Err(why) => Err(why),
    }
}
