//! A deterministic simulator of contenders for a disk, in [`arbitration`]. It runs the production
//! state machines on a virtual clock, with faults generated from one seed.
//!
//! The simulator of whole clusters shares these components:
//!
//! | component | module |
//! |---|---|
//! | the event queue | [`schedule`] |
//! | a host: its machine, incarnation, pauses and lateness | [`host`] |
//! | a clock that may drift or stop | [`clock`] |
//! | the faults of a storage network: paths, pauses, queued writes | [`san`] |
//! | what a host may do during a term | [`term`] |
//! | the fault phase and the recovery phase | [`phases`] |
//! | seeded random numbers | [`rng`] |
//!
//! The same seed gives the same run on every computer. This crate reads no clock, file or source of
//! entropy.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a world watches the few events, verbs and arguments that it knows, and lets the rest pass"
)]

pub mod arbitration;
pub mod clock;
pub mod host;
pub mod phases;
pub mod rng;
pub mod san;
pub mod schedule;
pub mod term;
