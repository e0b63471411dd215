//! Keeps commands, each with everything that it starts, and silences them in time without anybody's help.
//!
//! ```text
//!   a program ──socket──► keeper ──────► CMD ──► grandchildren …
//!   (qctl, a monitor)     holds the point in time up to which CMD may run
//! ```
//!
//! A *keeper* is a small process of its own, the same program in a hidden role. What it does when the time is over and
//! nobody has prolonged it is one of two things ([`AtTheEnd`]):
//!
//! | | at that point | when the program that started it is gone |
//! |---|---|---|
//! | stop | TERM, a grace, KILL | KILL |
//! | freeze | all processes stand still within milliseconds, and can be thawed | they are frozen, then killed |
//!
//! Invariants:
//! * one keeper has one command; the end of one is never the end of another's;
//! * nothing below a keeper outlives it, and it says [`Report::Ended`] only when nothing is left below;
//! * a keeper that was killed takes its command with it: the kernel kills the command, and whoever started the keeper
//!   kills the rest;
//! * all points in time are on CLOCK_BOOTTIME, so a host that slept wakes up late and knows it.
//!
//! A program that uses this module calls [`keep`] when its first argument is [`ROLE`], and starts the rest of its
//! children with [`Own::start`].

mod cgroup;
pub(crate) mod deadline;
pub(crate) mod family;
mod keep;
mod kept;
pub(crate) mod leash;
mod message;
mod own;
mod processes;
mod terminal;

// The path under which it was released.
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub use crate::monitor;
pub use cgroup::Cgroup;
#[cfg(feature = "cluster")]
pub(crate) use family::Family;
pub use family::Freezing;
pub use keep::{AtTheEnd, Charge, keep};
pub use kept::{Fate, Job, Kept};
pub use leash::{begin_session, default_sigchld, die_with_parent, hear_term, unblock_signals};
pub use message::{Report, UNPROVED};
pub use own::Own;
#[cfg(feature = "cluster")]
pub(crate) use processes::{below, children};

/// The hidden name under which a program runs as a keeper: its first argument.
pub const ROLE: &str = "keep-command";
