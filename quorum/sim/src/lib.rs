//! A deterministic simulator that runs the cluster's state machines on a virtual clock, with faults
//! generated from one seed. Its disks, hosts and clocks are those of [`quorum_disk_sim`].
//!
//! | world or component | module |
//! |---|---|
//! | whole clusters | [`cluster`] |
//! | a replicated group | [`copies`] |
//! | a network with loss, delay, duplication and one-way cuts | [`network`] |
//!
//! The same seed gives the same run on every computer. This crate reads no clock, file or source of
//! entropy.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a world watches the few events, verbs and arguments that it knows, and lets the rest pass"
)]

pub mod cluster;
pub mod copies;
pub mod network;
#[cfg(feature = "script")]
pub mod typed;
