//! The simulator: the shipped machines on a virtual clock, with everything that may go wrong, all from one seed.
//!
//! | what is the same for every world | module |
//! |---|---|
//! | what comes next | [`schedule`] |
//! | a host: its machine, life, pauses, lateness | [`host`] |
//! | its clock, too fast or too slow, that may stand still | [`clock`] |
//! | a network that loses, delays, doubles, and works one way only | [`network`] |
//! | a world suffers, and then it heals and must get somewhere | [`phases`] |
//! | random numbers from the seed | [`rng`] |
//!
//! | a world | module |
//! |---|---|
//! | contenders for a disk | [`arbitration`] |
//! | whole clusters | [`cluster`] |
//! | a replicated group | [`copies`] |
//!
//! The same seed gives the same run on every machine. Nothing here reads a clock, a file or anything random.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a world watches the few events, verbs and arguments that it knows, and lets the rest pass"
)]

pub mod arbitration;
pub mod clock;
pub mod cluster;
pub mod copies;
pub mod host;
pub mod network;
pub mod phases;
pub mod rng;
pub mod schedule;
#[cfg(feature = "script")]
pub mod typed;

#[cfg(feature = "script")]
pub use arbitration::script;
pub use arbitration::{
    World, adversary, checkers, counts, disk, exhaustive, faults, node, plan, run, transitions,
    trial, words, world,
};
