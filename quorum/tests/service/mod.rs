//! Tests of the cluster service's parts, with real loopback sockets, real files and the real clock.
//!
//! No test asserts how long something takes. Each test waits for events, so its assertions hold
//! even on a very slow host.

#![cfg(feature = "cluster")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a test waits for one event among many"
)]

mod admin;
mod beats;
mod events;
mod identity;
mod join;
mod records;
mod store;

use quorum_net::identity::Identity;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};
use test_support::Scratch;

/// A timeout longer than anything takes on the slowest host.
const TIMEOUT: Duration = Duration::from_secs(60);

fn new_identity() -> Arc<Identity> {
    Arc::new(Identity::open_or_make(&Scratch::dir()).unwrap())
}

/// Collects the events that a callback receives, so that a test can wait for them.
struct Recorder<T>(Arc<(Mutex<Vec<T>>, Condvar)>);

impl<T> Clone for Recorder<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: std::fmt::Debug> Recorder<T> {
    fn new() -> Self {
        Self(Arc::new((Mutex::new(Vec::new()), Condvar::new())))
    }

    fn push(&self, event: T) {
        self.0.0.lock().unwrap().push(event);
        self.0.1.notify_all();
    }

    /// Counts the matching events.
    fn count(&self, is_counted: impl Fn(&T) -> bool) -> usize {
        let events = self.0.0.lock().unwrap();
        events.iter().filter(|event| is_counted(event)).count()
    }

    /// Waits until `found` returns a value for the collected events.
    fn wait<R>(&self, what: &str, mut found: impl FnMut(&mut Vec<T>) -> Option<R>) -> R {
        let until = Instant::now() + TIMEOUT;
        let mut events = self.0.0.lock().unwrap();
        loop {
            if let Some(result) = found(&mut events) {
                return result;
            }
            let left = until.saturating_duration_since(Instant::now());
            let last = events.len().saturating_sub(20);
            assert!(!left.is_zero(), "waited for {what}: {:#?}", &events[last..]);
            events = self.0.1.wait_timeout(events, left).unwrap().0;
        }
    }

    /// Waits for a matching event.
    fn wait_for(&self, what: &str, is_wanted: impl Fn(&T) -> bool) {
        self.wait(what, |events| events.iter().any(&is_wanted).then_some(()));
    }
}
