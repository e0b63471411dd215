//! Arbitration of a quorum disk, and the cluster service built on it.
//!
//! The decisions are made in the package `quorum-core`, which performs no I/O; this crate drives
//! them.
//!
//! | module | purpose | feature |
//! |---|---|---|
//! | [`arbiter`] | takes and defends a shared disk, and reports how long ownership is proved | |
//! | [`block`] | a local block device's contents and users | |
//! | [`host`] | the clock, the watchdog, thread priorities and file locations | |
//! | [`keeper`] | supervises commands, and stops or freezes them in time without help | |
//! | [`lun`] | a log's storage on the raw disk, for its owner only | |
//! | [`log`] | the log of a quorum disk: claimed by its owner, parked at a hand-over | |
//! | `client` | for programs that talk to a cluster or run in one | `client` |
//! | `kinds` | the resource types | `cluster` |
//! | `monitor` | runs many resources, each until its deadline | `cluster` |
//! | `service` | the cluster service; its requests and client need only `client` | `cluster` |
//!
//! With the default features the crate provides only arbitration: threads and bounded queues,
//! without TLS, HTTP or an async runtime.

pub mod arbiter;
pub mod block;
#[cfg(feature = "client")]
pub mod client;
pub mod host;
pub mod keeper;
#[cfg(feature = "cluster")]
pub mod kinds;
pub mod log;
pub mod lun;
#[cfg(feature = "cluster")]
pub mod monitor;
#[cfg(feature = "client")]
pub mod service;
