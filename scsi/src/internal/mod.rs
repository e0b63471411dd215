//! Procedures over all paths of a disk, and a hash, for this project's own crates. Their interfaces
//! may change in any release.

pub mod admission;
pub mod fence;
pub mod hash;
mod sending;

pub use crate::compat::texts::{is_held_by_lvm, unopened_paths};
pub use sending::{is_path_failure, is_rejected_request, read_capabilities, read_state};
