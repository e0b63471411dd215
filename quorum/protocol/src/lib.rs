//! Decides who owns a quorum disk, and what the owner does with it, as pure state machines.
//!
//! | module | responsibility |
//! |---|---|
//! | [`arbitration`] | challenge and defence, under persistent reservations and SCSI-2 |
//! | [`tenancy`] | a node's work on the disk, between winning it and giving it up |
//! | [`log_writer`] | how an owner opens, writes, reads back and parks its log |
//! | [`health_check`] | when a service is checked, and when it counts as sick |
//! | [`times`] | why each wait has its length |
//! | [`ids`] | what identifies a contender |
//!
//! A [`Machine`] gets the time as an argument. It depends on no clock, file, socket or random
//! source, so the simulator runs the production code.
//!
//! `quorum-arbiter` drives these machines on a real host. `quorum-core` builds a cluster on them,
//! and re-exports them under their supported paths.

pub mod arbitration;
mod guards;
pub mod health_check;
pub mod ids;
mod instant;
pub mod log_writer;
mod machine;
pub mod tenancy;
pub mod times;

pub use instant::Instant;
pub use machine::Machine;
