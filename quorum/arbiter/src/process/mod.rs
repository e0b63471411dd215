//! Keeps a process working on a host that is short of memory, descriptors or threads.

pub mod descriptors;
pub mod memory;
pub mod periodic;
pub mod process_name;
#[cfg(feature = "roles")]
pub mod roles;
pub mod threads;
