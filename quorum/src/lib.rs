//! Arbitration of a quorum disk, and the cluster service that stands on it.
//!
//! The decisions are in the package `quorum-core`, which touches no world; this crate drives them.
//!
//! | module | what it is |
//! |---|---|
//! | [`arbiter`] | takes a shared disk, keeps it, and says for how long that is proved |
//! | [`block`] | a block device of this host: what is on it, and who keeps it |
//! | [`host`] | its clock, its watchdog, the priority of a thread, where files are kept |
//! | [`keeper`] | keeps commands, and stops or freezes them in time without help |
//! | [`lun`] | a log's storage on the disk itself, for its owner only |
//! | [`log`] | the log of a quorum disk: claimed by its owner, parked at a hand-over |
//! | `client` | for programs that talk to a cluster or run in one; with the feature `client` |
//! | `kinds` | the types of resources that a cluster knows; with the feature `cluster` |
//! | `monitor` | keeps many resources, each until its deadline; with the feature `cluster` |
//! | `service` | the cluster service around its decisions; with the feature `cluster`. Its requests and their client alone: `client` |
//!
//! With the default features this is arbitration alone: threads and bounded queues, no TLS, no HTTP, no
//! async runtime.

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
