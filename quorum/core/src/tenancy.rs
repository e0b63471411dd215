//! Sequences a node's work on a quorum disk, from taking the disk until releasing or losing it.
//!
//! [`quorum_protocol::tenancy`] explains the design.

pub use crate::disks::manager::term_log_index::TermLogIndex;
pub use quorum_protocol::tenancy::{
    DiskAccessRight, FreezeInput, FreezeOutput, Input, LogPlace, Output, Phase, Plan, Setup,
    Tenancy, TermHistory, handle_freeze, poll_freeze,
};
