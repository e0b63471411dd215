//! Metrics for a monitoring system, in Prometheus' text format.
//!
//! | file | purpose |
//! |---|---|
//! | [`text`] | formats a page of metrics |
//! | [`server`] | serves the page over HTTP |

mod server;
mod text;

pub(crate) use server::{Address, serve};
pub(crate) use text::{Histogram, Page, as_f64};
