//! The cluster service of one node: the driver around the state machines of `quorum-core`.
//!
//! [`runtime`] has the loop that routes events and requests to the other modules.
//!
//! Programs use this crate through the facade `quorum`, whose paths are stable.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "for drivers"))]

pub mod base;
pub mod disks;
pub mod embedded;
pub(crate) mod groups;
pub(crate) mod history;
pub mod http;
pub mod inheritance;
pub mod membership;
pub(crate) mod power;
mod probes;
pub(crate) mod queries;
pub mod requests;
pub mod roles;
pub mod roll;
pub mod runtime;
pub(crate) mod secrets;
pub(crate) mod status;
mod watchdog;

pub use status::change_events::describe_transaction;
