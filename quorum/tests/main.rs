//! The integration tests of the code that performs I/O for the state machines, built as one binary.

mod arbiter;
#[cfg(feature = "cluster")]
mod compat;
mod election;
mod file_modes;
mod handlers;
mod kinds;
mod kinds_disk;
mod kinds_unit;
mod one_constructor;
mod released;
mod service;
mod sources;
mod type_names;
mod wildcards;
