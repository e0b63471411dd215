//! Items for this project's own crates. They may change in any release.

pub use super::report::{Endpoint, Findings, NOT_SERVED, NodeReport};
pub use super::reporting::Reporting;
pub use super::state_exchange::reported_nodes;
