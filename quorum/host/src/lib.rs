//! The Linux host, as both the toolkit and the cluster use it: its block devices, mounts,
//! addresses, files and processes.
//!
//! Nothing here knows who owns a disk. The callers decide when a host may mount or must stop.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "for drivers"))]

pub mod address;
pub mod btrfs;
pub mod clock;
pub mod conflict;
pub mod content;
pub mod delegation;
pub mod driver;
pub mod files;
pub mod in_use;
pub mod mount_calls;
pub mod mounting;
pub mod mounts;
pub mod multipath;
pub mod netlink;
pub mod open_files;
pub mod pinned;
pub mod proc;
pub mod process;
pub mod shutdown;
pub mod stack;
pub mod systemd;
pub mod tools;
mod trouble;

pub use trouble::{Outcome, Trouble};
