//! Helpers for this project's drivers and commands. Many keep a process working on a host that is
//! short of memory, descriptors or threads. Not part of the supported API.

pub mod admission;
pub mod advice;
pub mod block_commands;
pub mod cache_flush;
pub mod change_time;
pub mod children;
pub mod classify;
pub mod descriptors;
pub mod disk_fit;
pub mod epoch_file;
pub mod exclusion;
pub mod exit;
pub mod files;
pub mod hand_over;
pub mod memory;
pub mod oom;
#[cfg(feature = "cluster")]
pub mod partition_tool;
pub mod periodic;
pub mod presence;
pub mod process_name;
pub mod prometheus;
pub mod read_back;
pub mod rehearsal;
#[cfg(feature = "roles")]
pub mod roles;
pub mod setup;
pub mod threads;
pub mod units;
pub mod wall_clock;

/// The process that acts for a program's keepers if they fail together with it.
pub mod guard {
    pub use crate::keeper::guard::{Guard, ROLE, Silence, probe, serve};
}

/// The process from which a monitor forks its keepers.
pub mod template {
    pub use crate::keeper::template::{requested_socket, serve, start, stop};
}
