//! A replicated group: the shipped steward, judge and planner around copies that hold numbered writes.
//!
//! Leases and the log are given, because [`crate::cluster`] tests them. Everything between them is a
//! separate event, so a script or a seed can put any fault between any two steps.
//!
//! | checked after each event | |
//! |---|---|
//! | a copy that is promoted, or acknowledges a write | has every acknowledged write |
//! | a whole copy that the record names | has every acknowledged write, unless its disk has failed |
//!
//! Only an operator who accepts a loss makes acknowledged writes disappear.

#[cfg(test)]
#[cfg(feature = "script")]
mod connected;
mod copy;
mod owner;
mod random;
#[cfg(feature = "script")]
pub mod script;
mod world;

pub use random::{Tally, run};
pub use world::Shape;
