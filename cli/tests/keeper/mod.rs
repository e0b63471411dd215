//! Tests the monitor with real processes. Whichever process dies or hangs, no group runs past its
//! deadline.
//!
//! Each scenario runs twice: with one control group per group, if the host allows that, and with
//! signals. No test asserts a duration. Each waits for an update from the monitor, or for processes
//! to freeze or exit.

mod deaths;
mod groups;
mod priority;
mod shutdown;
mod world;
