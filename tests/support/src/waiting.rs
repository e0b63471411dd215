//! Waits for something that a test expects. On an idle host, no wait takes a tenth of the limit.

use crate::NO_PROGRESS;
use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_millis(5);

/// Calls `poll` until it returns a value. Most polls start a program, so the pauses grow. Otherwise
/// each waiting test would use a whole core, and starve the services that it waits for.
///
/// # Panics
/// With [`NO_PROGRESS`], if that takes more than a minute.
#[track_caller]
pub fn until<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    let Some(seen) = for_a_minute(Duration::from_millis(200), poll) else {
        panic!("{NO_PROGRESS}: waited for {what} in vain");
    };
    seen
}

/// Polls `condition` until it holds.
///
/// # Panics
/// If that takes more than a minute. `.ci/tests` does not retry such a test.
#[track_caller]
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let held = for_a_minute(PAUSE_MIN, || condition().then_some(()));
    assert!(held.is_some(), "waited for {what} in vain");
}

fn for_a_minute<T>(pause_max: Duration, mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        match poll() {
            None if start.elapsed() < Duration::from_mins(1) => {
                std::thread::sleep((start.elapsed() / 6).clamp(PAUSE_MIN, pause_max));
            }
            seen => return seen,
        }
    }
}
