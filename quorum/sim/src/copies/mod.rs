//! Simulates a replicated group: the production replica controller, change validation and planner,
//! with model copies that hold numbered writes.
//!
//! Leases and the log's order are assumed to work, because [`crate::cluster`] tests them. Every
//! other step is a separate event, so a script or a seed can inject a fault between any two steps.
//!
//! After each event, these copies must have every acknowledged write:
//! * a copy that is promoted or acknowledges a write;
//! * a complete copy that the record lists as current, unless its disk has failed.
//!
//! A primary lacks acknowledged writes only after an operator has chosen it, or the log was rolled
//! back. Even then, the last copy of such a write is overwritten only by a refill.

#[cfg(test)]
#[cfg(feature = "script")]
mod connected;
mod copy;
mod owner;
mod random;
#[cfg(feature = "script")]
pub mod script;
mod world;

pub use random::{Tally, run, run_without_proof};
pub use world::Shape;
