//! Items for this project's own crates. They may change in any release.

pub use crate::data_disks::*;

/// The files that follow a resource between nodes.
pub mod followed {
    pub use crate::followed::*;
    pub use crate::node::storage::poll_files;
}

/// A group's NFS server.
pub mod nfs {
    pub use crate::nfs::*;
}
pub use super::quorum_disk::set_holds_quorum_disk;
pub use super::remark::{Job, Remark};
pub use super::reports::GroupReport;
pub use super::steps::{RELEASE_WAIT, Step, StepAnswer, StepId, StepOutput, Stepping};
pub use super::storage::{CachedWrites, DISCARD_FAILED, set_overdue_teardowns};
pub use crate::node::storage::{
    may_be_running, report_overdue_teardowns, resource_states, set_cached_writes, set_reserving,
};
pub use crate::strays::{ProbeAction, ProbeTarget, Prober, Sighting, Stray};
