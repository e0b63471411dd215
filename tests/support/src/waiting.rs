//! Waits for something that a test expects. On an idle host, no wait takes a tenth of the limit.

use crate::NO_PROGRESS;
use std::time::{Duration, Instant};

/// Calls `poll` until it returns a value.
///
/// # Panics
/// With [`NO_PROGRESS`], if that takes more than a minute.
#[track_caller]
pub fn until<T>(what: &str, poll: impl FnMut() -> Option<T>) -> T {
    let Some(seen) = for_a_minute(Duration::from_millis(10), poll) else {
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
    let held = for_a_minute(Duration::from_millis(5), || condition().then_some(()));
    assert!(held.is_some(), "waited for {what} in vain");
}

fn for_a_minute<T>(pause: Duration, mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let end = Instant::now() + Duration::from_mins(1);
    loop {
        match poll() {
            None if Instant::now() < end => std::thread::sleep(pause),
            seen => return seen,
        }
    }
}
