//! The administration interface of a node: requests, response documents, and their client.
//!
//! Programs use this crate through the facade `quorum`, whose paths are stable.

pub mod addresses;
pub mod admin;
pub mod client;
pub mod constraints;
pub mod documents;
pub mod extensible;
pub mod prometheus;
pub mod published;
pub mod requests;
pub mod units;
pub mod watch;

pub use quorum_arbiter::text::exit;
