//! A single test binary for all commands that need no cluster.

#![allow(clippy::disallowed_methods, reason = "the bans are for drivers")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod arbitrate;
mod bench;
mod disk;
mod elect;
#[path = "common/folder.rs"]
mod folder;
mod iscsi;
#[cfg(feature = "cluster")]
mod keeper;
#[path = "common/lateness.rs"]
mod lateness;
mod log;
#[path = "fixtures/namespace.rs"]
mod namespace;
#[path = "common/processes.rs"]
mod processes;
#[cfg(feature = "cluster")]
mod reference;
#[path = "common/running.rs"]
mod running;
#[path = "common/schema.rs"]
mod schema;
#[path = "common/shortage.rs"]
mod shortage;
#[path = "common/shown.rs"]
mod shown;
