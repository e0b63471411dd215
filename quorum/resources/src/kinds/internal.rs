//! Items for this project's own crates. They may change in any release.

pub use super::data_disks::*;
pub use super::filesystem::lost_mounts::GroupMount;
pub use super::nfs::faults::{NfsFault, NfsSymptom, nfs_faults};
pub use super::nfs::updates::ParameterUpdates;
pub use super::ocf::external::{external_work, probe_agent};
pub use super::rehearsal::{Finding, has_rehearsal, rehearse};
pub use super::unit::stray::probe_service;
pub use crate::compat::texts::{GuestRemark, describe_exit, is_process_exit};
pub use quorum_core::resource::internal::nfs::is_server as has_probe;
