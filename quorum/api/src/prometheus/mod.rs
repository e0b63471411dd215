//! Metrics in Prometheus' text format.

mod node;

pub use node::node_page;
pub use quorum_arbiter::text::prometheus::{Histogram, Page, as_f64};

/// The media type of a page.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
