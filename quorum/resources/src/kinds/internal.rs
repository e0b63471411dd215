//! Items for this project's own crates. They may change in any release.

pub use super::data_disks::*;
