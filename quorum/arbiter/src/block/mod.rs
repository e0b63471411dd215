//! Inspects this host's block devices: their content and their users.

#[cfg(feature = "cluster")]
pub mod partitions;

pub use quorum_host::{content, in_use, mounts};
