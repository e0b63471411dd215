//! Locks a block device against a second writer on the same host.
//!
//! By convention, the whole-device `flock` is for programs that change the partition table or
//! signatures. udev takes that lock while probing, and skips a device that another process has
//! locked. A log writer is long-lived, so it uses a byte-range lock instead. Only other log writers
//! check the byte-range lock.

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use std::fs::File;
use std::io;

/// Locks all bytes of `device` until it is closed.
///
/// # Errors
/// Returns `WouldBlock` if another handle holds the lock.
pub(super) fn lock_bytes(device: &File) -> io::Result<()> {
    set_lock(device, libc::F_WRLCK)
}

/// Releases the lock. Closing is not enough while a forked child still has the descriptor.
pub(super) fn unlock_bytes(device: &File) -> io::Result<()> {
    set_lock(device, libc::F_UNLCK)
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "these libc constants fit in their fields"
)]
fn set_lock(device: &File, kind: libc::c_int) -> io::Result<()> {
    let all = libc::flock {
        l_type: kind as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    };
    match fcntl(device, FcntlArg::F_OFD_SETLK(&all)) {
        Ok(_) => Ok(()),
        Err(Errno::EACCES | Errno::EAGAIN) => Err(io::ErrorKind::WouldBlock.into()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::fcntl::{Flock, FlockArg};
    use test_support::Scratch;

    #[test]
    fn lock_excludes_other_writers_but_not_udev() {
        let path = Scratch::vacant();
        let open = || File::options().read(true).write(true).open(&path).unwrap();
        File::create(&path).unwrap();
        let (first, second) = (open(), open());
        lock_bytes(&first).unwrap();
        let refused = lock_bytes(&second).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
        for lock in [
            FlockArg::LockSharedNonblock,
            FlockArg::LockExclusiveNonblock,
        ] {
            drop(Flock::lock(open(), lock).expect("udev's lock"));
        }
        drop(first);
        lock_bytes(&second).unwrap();
        unlock_bytes(&second).unwrap();
        lock_bytes(&open()).unwrap();
    }
}
