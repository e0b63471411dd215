//! The resource types, and the monitor process that runs resources until their deadlines.
//!
//! Programs use this crate through the facade `quorum`, whose paths are stable.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "for drivers"))]

pub mod check_program;
pub mod fence_agent;
pub mod kinds;
pub mod launch;
pub mod monitor;
pub mod secrets;
pub mod unfenced;
pub mod watchdog;
