//! Tests the monitor with real processes. Whichever process dies or hangs, no group runs past its
//! deadline.
//!
//! Each scenario runs twice. One run freezes groups with cgroups, if the host allows them, and the
//! other uses signals. No test asserts a duration. Each test waits for an update from the monitor,
//! or for processes to freeze or exit.

mod deaths;
mod groups;
pub(crate) mod guard;
mod priority;
mod shutdown;
mod sick_host;
mod template;
mod world;
