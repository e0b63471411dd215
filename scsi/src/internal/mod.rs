//! Procedures over all paths of a disk, for this project's own crates. They may change in any
//! release.

pub mod admission;
pub mod fence;
mod sending;

pub use sending::{is_path_failure, is_rejected_request, read_capabilities, read_state};
