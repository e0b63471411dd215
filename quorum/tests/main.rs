//! The integration tests of the code that performs I/O for the state machines, built as one binary.

#![allow(clippy::disallowed_methods, reason = "the bans are for drivers")]

mod arbiter;
mod election;
mod file_modes;
mod kinds;
mod kinds_disk;
mod kinds_unit;
mod one_constructor;
mod released;
mod service;
mod sources;
#[cfg(feature = "cluster")]
mod type_names;
