//! Items for this project's own crates. They may change in any release.

pub use crate::data_disks::*;
