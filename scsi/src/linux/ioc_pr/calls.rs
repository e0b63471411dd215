//! The raw `IOC_PR_*` ioctls.

#![expect(unsafe_code, reason = "ioctl IOC_PR_*")]

use super::super::abi::{
    PR_IOCTL_TYPE, PrClear, PrPreempt, PrReadKeys, PrReadReservation, PrRegistration, PrReservation,
};
use super::Calls;
use nix::errno::Errno;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

nix::ioctl_write_ptr!(pr_register, PR_IOCTL_TYPE, 200, PrRegistration);
nix::ioctl_write_ptr!(pr_reserve, PR_IOCTL_TYPE, 201, PrReservation);
nix::ioctl_write_ptr!(pr_release, PR_IOCTL_TYPE, 202, PrReservation);
nix::ioctl_write_ptr!(pr_preempt, PR_IOCTL_TYPE, 203, PrPreempt);
nix::ioctl_write_ptr!(pr_preempt_abort, PR_IOCTL_TYPE, 204, PrPreempt);
nix::ioctl_write_ptr!(pr_clear, PR_IOCTL_TYPE, 205, PrClear);
nix::ioctl_readwrite!(pr_read_keys, PR_IOCTL_TYPE, 206, PrReadKeys);
nix::ioctl_read!(pr_read_reservation, PR_IOCTL_TYPE, 207, PrReadReservation);

/// A block device node, opened read-only. If the process lacks CAP_SYS_ADMIN, the node is also
/// opened for writing before the first reservation change.
#[derive(Debug)]
pub(in crate::linux) struct BlockNode {
    read: File,
    path: String,
    needs_write_open: bool,
    write: Option<File>,
}

impl BlockNode {
    /// Wraps a device node that is already open for reading.
    pub(in crate::linux) fn new(read: File, path: String, has_sys_admin: bool) -> Self {
        Self {
            read,
            path,
            needs_write_open: !has_sys_admin,
            write: None,
        }
    }

    /// Returns the file to use for ioctls that change reservations.
    fn file_for_changes(&mut self) -> Result<&File, Errno> {
        if !self.needs_write_open {
            return Ok(&self.read);
        }
        if self.write.is_none() {
            let file = File::options()
                .read(true)
                .write(true)
                .open(&self.path)
                .map_err(|error| errno_of(&error))?;
            // Do not lock the device node. udev ignores reservations, and a lock would make udev
            // skip the disk.
            self.write = Some(file);
        }
        self.write.as_ref().ok_or(Errno::EBADF)
    }
}

fn errno_of(error: &io::Error) -> Errno {
    Errno::from_raw(error.raw_os_error().unwrap_or(0))
}

impl Calls for BlockNode {
    fn register(&mut self, argument: &PrRegistration) -> Result<i32, Errno> {
        let fd = self.file_for_changes()?.as_raw_fd();
        // SAFETY: the ioctl only reads a `struct pr_registration`, and `argument` points to one.
        unsafe { pr_register(fd, argument) }
    }

    fn reserve(&mut self, argument: &PrReservation) -> Result<i32, Errno> {
        let fd = self.file_for_changes()?.as_raw_fd();
        // SAFETY: the ioctl only reads a `struct pr_reservation`, and `argument` points to one.
        unsafe { pr_reserve(fd, argument) }
    }

    fn release(&mut self, argument: &PrReservation) -> Result<i32, Errno> {
        let fd = self.file_for_changes()?.as_raw_fd();
        // SAFETY: the ioctl only reads a `struct pr_reservation`, and `argument` points to one.
        unsafe { pr_release(fd, argument) }
    }

    fn preempt(&mut self, argument: &PrPreempt, abort: bool) -> Result<i32, Errno> {
        let fd = self.file_for_changes()?.as_raw_fd();
        if abort {
            // SAFETY: the ioctl only reads a `struct pr_preempt`, and `argument` points to one.
            unsafe { pr_preempt_abort(fd, argument) }
        } else {
            // SAFETY: as above.
            unsafe { pr_preempt(fd, argument) }
        }
    }

    fn clear(&mut self, argument: &PrClear) -> Result<i32, Errno> {
        let fd = self.file_for_changes()?.as_raw_fd();
        // SAFETY: the ioctl only reads a `struct pr_clear`, and `argument` points to one.
        unsafe { pr_clear(fd, argument) }
    }

    fn read_keys(&mut self, keys: &mut [u64]) -> Result<(i32, PrReadKeys), Errno> {
        let mut argument = PrReadKeys {
            generation: 0,
            num_keys: u32::try_from(keys.len()).map_err(|_| Errno::EINVAL)?,
            keys_ptr: keys.as_mut_ptr().expose_provenance() as u64,
        };
        // SAFETY: `argument` is the `struct pr_read_keys` that the ioctl expects. The kernel writes
        // at most `num_keys` keys to `keys`, which is mutably borrowed and has that length.
        let status = unsafe { pr_read_keys(self.read.as_raw_fd(), &raw mut argument) }?;
        Ok((status, argument))
    }

    fn read_reservation(&mut self) -> Result<(i32, PrReadReservation), Errno> {
        let mut argument: PrReadReservation = bytemuck::Zeroable::zeroed();
        // SAFETY: `argument` is the `struct pr_read_reservation` that the ioctl expects.
        let status = unsafe { pr_read_reservation(self.read.as_raw_fd(), &raw mut argument) }?;
        Ok((status, argument))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::Scratch;

    #[test]
    fn a_node_that_is_open_for_changes_is_not_locked() {
        let path = Scratch::vacant();
        let read = File::create_new(&path).unwrap();
        let mut node = BlockNode::new(read, path.display().to_string(), false);
        assert!(node.file_for_changes().is_ok());
        assert!(File::open(&path).unwrap().try_lock().is_ok());
    }
}
