//! A monitor: one process that keeps many groups of processes, each until a deadline of its own.
//!
//! ```text
//!   service ──Unix socket──► monitor ──► keeper of web ──► nginx …
//!     restarts, upgrades       │  └────► keeper of db ───► postgres …
//!                              └ its own session and control group
//! ```
//!
//! Each is the processes of one *resource*, a `Supervised`. The released protocol and [`Client`] call it `group`; the cluster's
//! group that it belongs to appears only in its place.
//!
//! The service starts a monitor with [`Client::launch`] and speaks to it through a [`Client`]. It prolongs the deadlines
//! while it has the right to run the groups. When no prolongation comes, each group is frozen at its deadline: by its
//! keeper, and by the monitor as well, so that one of the two may hang or die. Then somebody with the right thaws it, or
//! kills it as it stands.
//!
//! A service that was restarted connects again and asks for the [list](Client::list): each group is named with the
//! *assignment* under which it was started, a text that the monitor only hands back.
//!
//! A group of processes can be more than that: the worker of an address, say. Then the monitor hides the resource from clients
//! when the group stands still, lets them reach it again before it goes on, and takes away what is left when it is dead.
//! A slow resource holds up no other one, since each has threads of its own.
//!
//! Invariants:
//! * a monitor decides nothing about what shall run: it starts what it is told, and starts nothing again;
//! * what has ended stays in the list until its name is used again, so no exit is missed;
//! * what is left over from an earlier monitor is killed, and its name refused until nothing of it is there;
//! * everything that comes over the socket is bounded, and a newer service can speak to an older monitor.

mod attendant;
mod care;
mod client;
mod connection;
mod ear;
mod entry;
mod farewell;
pub(crate) mod output;
pub(crate) mod outside;
mod places;
mod program;
mod protocol;
mod serve;
mod siblings;
mod supervised;

pub use client::{Client, ClientError, News};
pub use farewell::end_everything;
pub use places::has_home;
pub use program::Program;
pub use protocol::{Refusal, Start, State, Status};
pub use serve::{Monitor, Settings};
pub use siblings::siblings;

/// The hidden name under which a program runs as a monitor: its first argument.
pub const ROLE: &str = "keep-groups";
