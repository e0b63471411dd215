//! Examines a disk: whose it is, how fast it is, and whether it excludes other hosts.

pub mod admission;
pub mod block_commands;
pub mod cache_flush;
pub mod classify;
pub mod disk_fit;
pub mod exclusion;
