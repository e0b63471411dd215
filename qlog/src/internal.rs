//! Items for the other crates of this project. They may change in any release.

pub use crate::log::test_write::test_write;
