//! Procedures over all paths of a disk: registering, fencing and the admission test.

pub mod admission;
pub mod busy;
pub mod change_time;
pub mod choice;
pub mod fence;
pub mod harmless;
pub mod own;
pub mod registration;
mod sending;
pub mod temporary_key;
pub mod transient;
pub mod write_probe;

pub use sending::{
    Permit, is_path_failure, is_rejected_request, read_capabilities, read_state, send, send_if,
};
