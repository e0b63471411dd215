//! Authenticated communication between the machines of a cluster. Also implements the quorum disks
//! that the machines host for each other.
//!
//! Programs use this crate through the facade `quorum`, whose paths are stable.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "for drivers"))]

pub mod comms;
pub mod files;
pub mod hosted;
pub mod identity;
pub mod invite;
pub mod invited_key;
pub mod listen;
pub mod log_keys;
pub mod random;
pub mod runtime;
pub mod seat;
pub mod seat_barrier;
pub mod version;
