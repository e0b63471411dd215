//! Asks the kernel whether any process has a file open for writing.

#![expect(
    unsafe_code,
    reason = "the fcntl commands of leases, which no library offers yet"
)]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// From asm-generic/fcntl.h.
const F_SETSIG: libc::c_int = 10;

/// A read lease. A process that opens the file for writing breaks it, and waits for its end.
pub(super) struct Lease<'a>(&'a File);

impl<'a> Lease<'a> {
    /// Takes a lease on a read-only descriptor. Returns `None` if the file has a writer.
    pub(super) fn take(file: &'a File) -> io::Result<Option<Self>> {
        // A break sends SIGIO, which would end this process. SIGURG is ignored by default.
        control(file, F_SETSIG, libc::SIGURG)?;
        match control(file, libc::F_SETLEASE, libc::F_RDLCK) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            taken => taken.map(|_| Some(Self(file))),
        }
    }

    pub(super) fn is_intact(&self) -> bool {
        control(self.0, libc::F_GETLEASE, 0).is_ok_and(|kind| kind == libc::F_RDLCK)
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let _closing_follows = control(self.0, libc::F_SETLEASE, libc::F_UNLCK);
    }
}

/// Returns whether any process has this read-only descriptor's file open for writing.
///
/// # Errors
/// Only root and the file's owner may ask, and only on a file system with leases.
pub fn has_writers(file: &File) -> io::Result<bool> {
    Ok(Lease::take(file)?.is_none())
}

fn control(file: &File, command: libc::c_int, value: libc::c_int) -> io::Result<libc::c_int> {
    // SAFETY: the descriptor is open, and the commands of this file take an integer, no pointer.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), command, value) };
    Ok(nix::errno::Errno::result(result)?)
}
