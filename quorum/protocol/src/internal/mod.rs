//! Items for this project's own crates, which may change in any release.

mod guards;

pub use crate::compat::outputs;
pub use crate::times::cluster::min_local_span;
