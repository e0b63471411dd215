//! Tests the log on real file systems: owners are killed, and file systems fill up, turn read-only
//! or fail.
//!
//! `lab-log` (tests/src/log) is both the owner and the checker. Each test records the owner's
//! acknowledgements, kills the owner or its file system, and runs the check. A test that lacks root
//! or a required program reports that it was skipped.

#![expect(
    clippy::print_stderr,
    reason = "helpers of tests; they print what they have checked"
)]

mod killing;
mod owner;
mod volume;

/// Returns how many times to kill the log writer on each file system. The environment variable
/// `LOG_KILLS` overrides the default.
fn kill_count() -> u32 {
    let wanted = std::env::var("LOG_KILLS").ok();
    wanted.and_then(|count| count.parse().ok()).unwrap_or(8)
}
