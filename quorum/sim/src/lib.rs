//! A deterministic simulator that runs the production state machines on a virtual clock, with
//! faults generated from one seed.
//!
//! | shared component | module |
//! |---|---|
//! | the event queue | [`schedule`] |
//! | a host: its machine, incarnation, pauses and lateness | [`host`] |
//! | a clock that may drift or stop | [`clock`] |
//! | a network with loss, delay, duplication and one-way cuts | [`network`] |
//! | the faults of a storage network: paths, pauses, queued writes | `san` |
//! | the fault phase and the recovery phase | [`phases`] |
//! | seeded random numbers | [`rng`] |
//!
//! | world | module |
//! |---|---|
//! | contenders for a disk | [`arbitration`] |
//! | whole clusters | [`cluster`] |
//! | a replicated group | [`copies`] |
//!
//! The same seed gives the same run on every computer. This crate reads no clock, file or source of
//! entropy.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a world watches the few events, verbs and arguments that it knows, and lets the rest pass"
)]

pub mod arbitration;
pub mod clock;
pub mod cluster;
mod compat;
pub mod copies;
pub mod host;
pub mod network;
pub mod phases;
pub mod rng;
mod san;
pub mod schedule;
mod term;
#[cfg(feature = "script")]
pub mod typed;

#[cfg(feature = "script")]
pub use arbitration::script;
pub use arbitration::{
    World, adversary, checkers, counts, disk, exhaustive, faults, node, plan, run, transitions,
    trial, words, world,
};
