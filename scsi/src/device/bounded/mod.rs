//! Enforces the caller's timeout on every command, by running it on a thread that can be abandoned.
//!
//! ```text
//!   caller ── job ──> thread that owns the device (blocks in the ioctl)
//!     │ waits until the timeout              │
//!     ├── in time: the reply <───────────────┤
//!     └── TimedOut; the reply is outstanding │ … arrives later, or never
//! ```
//!
//! Invariants:
//! * a call returns within its timeout, whatever the device does;
//! * nothing queues behind a stuck command. While a reply is outstanding, a verb uses another free
//!   handle of the same nexus, with its own thread, or else fails with `NotSent(Busy)`;
//! * a verb overtakes a stuck one only if their order does not matter to the disk (see
//!   [`BoundedReservations`]), and every call gets the reply to its own command;
//! * attentions in a late reply are reported with the next exchange, not lost;
//! * dropping never blocks: a stuck thread stays in the kernel, with its companions, until its
//!   command returns.
//!
//! This module never retries, reorders or cancels. A command that has timed out may still take
//! effect.

mod device;
#[cfg(feature = "linux")]
mod overtaking;
mod reservations;
mod within;
mod worker;

pub use device::BoundedDevice;
pub use reservations::{BoundedReservations, HANDLES_MAX};
pub use within::within;
pub use worker::StartError;
#[cfg(feature = "linux")]
pub(crate) use {overtaking::OvertakingDevice, worker::spawn};

#[cfg(test)]
mod tests;
