//! Items for this project's own crates. They may change in any release.

pub use super::data_disks::*;
pub use super::faults::{TypeFault, has_probe, type_faults};
pub use super::filesystem::lost_mounts::GroupMount;
pub use super::ocf::external::{external_work, probe_agent};
pub use super::rehearsal::{Finding, has_rehearsal, rehearse};
pub use super::table::existing_parameters;
pub use super::unit::stamp::last_run_s;
pub use super::unit::stray::probe_service;
pub use super::updates::ParameterUpdates;
pub use crate::compat::texts::{GuestRemark, describe_exit, is_process_exit};
