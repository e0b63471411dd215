//! Items for this project's own crates, mostly procedures over all paths of a disk. They may change
//! in any release.

pub mod admission;
pub mod busy;
pub mod fence;
#[cfg(any(
    feature = "emulated",
    feature = "initiator",
    feature = "linux",
    feature = "target"
))]
pub mod files;
pub mod harmless;
pub mod hash;
#[cfg(any(feature = "initiator", feature = "linux"))]
pub mod lock_file;
#[cfg(feature = "linux")]
pub mod mounts;
#[cfg(feature = "linux")]
pub mod names;
pub mod own;
pub mod passwords;
pub mod places;
pub mod registration;
mod sending;
#[cfg(feature = "initiator")]
pub mod session_lock;
pub mod transient;
pub mod write_probe;

pub use crate::compat::texts::{is_held_by_lvm, unopened_paths};
pub use sending::{is_path_failure, is_rejected_request, read_capabilities, read_state, send};
