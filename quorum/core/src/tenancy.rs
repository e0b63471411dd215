//! Sequences a node's work on a quorum disk, from taking the disk until releasing or losing it.
//!
//! [`quorum_protocol::tenancy`] explains the design.

pub use crate::disks::manager::term_log_index::TermLogIndex;
pub use quorum_protocol::tenancy::{
    DiskAccessRight, Input, LogPlace, Output, Phase, Plan, Tenancy, TermHistory, internal,
};

crate::compat::aliases!(tenancy);
