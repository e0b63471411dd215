//! The monitor: one process that supervises many groups of processes, each with its own deadline.
//!
//! ```text
//!   service ──Unix socket──► monitor ──► keeper of web ──► nginx …
//!     restarts, upgrades       │  └────► keeper of db ───► postgres …
//!                              └ its own session and control group
//! ```
//!
//! In this module, a group is a `SupervisedGroup`: the processes of one *resource*. The released
//! protocol and [`Client`] call it `group`. The resource's cluster group appears only in its
//! `Place`.
//!
//! The service starts a monitor with [`Client::launch`] and controls it through a [`Client`]. The
//! service extends the deadlines for as long as it is allowed to run the groups. Without an
//! extension, each group is frozen at its deadline. Both its keeper and the monitor do this, so the
//! freeze happens even if one of them hangs or dies, and the monitor's guard does it if both do. A
//! service that is allowed to run the group can then thaw it, or kill it without thawing it.
//!
//! A restarted node service reconnects and requests the [list](Client::list) of groups. The list
//! includes the *assignment* under which each group was started. The monitor treats the assignment
//! as opaque text.
//!
//! A resource can have state on the host besides its processes. For example, an address exists
//! apart from its worker. The monitor hides such a resource from clients while the group is frozen,
//! restores it before the group resumes, and removes its leftovers when the group is dead. Each
//! resource has its own threads, so a slow resource does not delay the others. The guard hides the
//! resources of a monitor that is stopped or dead.
//!
//! Invariants:
//! * a monitor never decides what runs: it starts groups only on request, and restarts nothing;
//! * a group that has exited stays in the list until its name is reused, so no exit is missed;
//! * leftovers of an earlier monitor are killed, and their names are refused until nothing of them
//!   remains;
//! * all input from the socket is bounded, and a newer service can control an older monitor.

mod census;
mod client;
mod connection;
mod entry;
mod hook_runner;
mod hook_schedule;
pub(crate) mod notify_socket;
pub mod output;
pub mod outside;
mod places;
mod program;
mod protocol;
mod serve;
mod shutdown;
mod siblings;
mod supervised;

pub(crate) use census::Census;
pub use census::has_resources;
pub use client::{Client, ClientError, MonitorUpdate};
pub use places::has_groups_systemd_unit;
pub use program::Program;
pub use protocol::{Refusal, Start, State, Status};
pub use serve::{Monitor, Settings};
pub use shutdown::end_everything;
pub use siblings::siblings;

/// The hidden first argument that makes a program run as a monitor.
pub const ROLE: &str = "keep-groups";
