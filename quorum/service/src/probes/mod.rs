//! Periodic checks of what this node needs to run groups and to take over.

pub(crate) mod certificate;
pub(crate) mod disk_health;
pub(crate) mod gaps;
pub(crate) mod host_rules;
pub(crate) mod initiators;
pub(crate) mod kinds;
pub(crate) mod link_health;
pub(crate) mod missing_mounts;
pub(crate) mod old_writes;
pub(crate) mod open_files;
pub(crate) mod overdue;
pub(crate) mod packet_size;
pub(crate) mod standby;
pub(crate) mod state_directory;
mod timer_runs;
pub(crate) mod validity;
