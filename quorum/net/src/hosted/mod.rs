//! Quorum disks that nodes and witnesses host in a file, so that a cluster needs no shared storage.
//!
//! ```text
//!   contender ─► client ── TLS over TCP, SCSI commands inside ──► server ─► unit ─► file
//!                   └───────── the node's own disk ───────────────────────────┘
//! ```
//!
//! | file | job |
//! |---|---|
//! | `name` | how the database names such a disk |
//! | `file`, `marks` | the bytes on the local file system, and how a copy of them is detected |
//! | `unit` | the logical unit: reservations, barriers, flushes |
//! | `roster` | which keys may use a disk |
//! | `wire`, `server`, `link` | the protocol and its two ends |
//! | `dial` | how a node connects |
//! | `summary` | the host reads its log for a node |
//! | `delta` | which parts of its database the node has already |
//! | `client` | such a disk as a [`scsi::disk::Disk`] |
//! | `probes` | which of these disks respond |
//!
//! [`quorum_core::disks::hosted`] decides which of them vote.
//!
//! Invariants:
//! * a node is one nexus, derived from the key that it proved in the handshake;
//! * data and registrations are flushed before GOOD;
//! * a command that was sent before a barrier is not executed after it, unless its sender is still
//!   waiting and sends it again;
//! * a request moves to another network only if the host has proven that it never began it there;
//! * a file that is not the one this machine last wrote is replaced by an empty log, unless it is
//!   the only disk.

mod client;
mod delta;
mod dial;
mod file;
pub mod fuzzing;
mod link;
mod marks;
mod name;
mod probes;
pub mod roster;
pub mod server;
mod summary;
#[cfg(test)]
mod tests;
pub mod unit;
mod wire;

pub use client::{Caller, open};
pub use name::{DiskName, HostKind};
pub use probes::Probes;
pub use roster::{Member, Roster};
pub use server::Server;
pub use summary::{ReadPurpose, open_log};
pub use unit::{HostedUnit, Label};

use quorum_arbiter::process::threads::lock;
