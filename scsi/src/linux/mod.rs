//! Access to the real disks of a Linux host.
//!
//! | file | responsibility | unsafe |
//! |---|---|---|
//! | `open` | opens a node as a [`crate::disk::Disk`] and selects the backend | |
//! | `resolve`, `identity`, `users`, `block`, `list` | disks and their users, from sysfs | |
//! | `partitions` | a disk's partitions, whether the kernel or `kpartx` has made them | |
//! | `scsi_paths` | the paths for SG_IO, and those that join a multipath map later | |
//! | `confirm`, `disturbances` | whether the kernel's cached identity is still the device's | |
//! | `map` | finds a multipath map again under another number | |
//! | `path_states` | the kernel's state of each path | |
//! | `sg_io`, `sg_queue` | SCSI commands and resets | ioctl; write and read |
//! | `ioc_pr` | the kernel's persistent reservation ioctls | ioctl |
//! | `nvme` | NVMe reservation commands | ioctl |
//! | `abi` | the kernel's structs, checked at compile time | |
//!
//! Invariants:
//! * Opening and listing change nothing, and trigger no udev events.
//! * Every command is subject to the caller's timeout.
//! * Errors name any missing privilege.
//!
//! A process cannot exit while it is stuck in `IOC_PR_*`, NVMe passthrough or SG_IO on a block
//! node. A process stuck on a generic node (`/dev/sgN`) can still exit, so that node is preferred.

mod abi;
mod block;
pub(crate) mod confirm;
mod disturbances;
mod errno;
mod identity;
mod ioc_pr;
mod list;
mod map;
mod nvme;
mod open;
pub(crate) mod partitions;
#[cfg(feature = "initiator")]
pub(crate) mod path_states;
mod privileges;
mod resolve;
pub(crate) mod scsi_paths;
mod sg_io;
mod sg_queue;
mod sysfs;
#[cfg(test)]
mod tests;
mod users;

pub use block::{BlockDevice, block_device, loop_devices_on};
pub use list::{Listed, ListedKind, list};
pub use open::{open, open_without_usages};
pub use privileges::Privileges;
pub use sg_io::SgIo;
pub use sysfs::Roots;
pub use users::{block_nodes, claimable_nodes, with_attached};
