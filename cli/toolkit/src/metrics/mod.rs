//! Serves metrics in Prometheus' text format over plain HTTP.

mod server;

pub(crate) use quorum_arbiter::text::prometheus::{Histogram, Page, as_f64};
pub use server::{Address, serve};
