//! Tests of the resource types as a worker and a monitor use them. Addresses live in network
//! namespaces, and agents and programs are files that the tests write.

#![cfg(feature = "cluster")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod address;
mod agents;
mod delegation;
mod host_rules;
mod namespace;
mod ocf;
mod probe;
mod program;

use quorum_resources::kinds::{Kind, Outcome, Place, Trouble};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Timeout that only a stalled machine exceeds.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// The resource `web.thing` of this type.
fn place(kind: &str, parameters: &[(&str, &str)]) -> Place {
    let mut place = Place::default();
    place.kind = kind.to_owned();
    place.cluster = "office".to_owned();
    place.node = "a".to_owned();
    place.group = "web".to_owned();
    place.resource = "thing".to_owned();
    place.assignment = "1.7".to_owned();
    let parameters = parameters.iter();
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    place.parameters = parameters.map(owned).collect();
    place
}

/// Returns the message with which creating a resource was refused.
fn refusal(made: Result<Box<dyn Kind>, Trouble>) -> String {
    made.err().expect("a refusal").0
}

/// Returns the message of a failed operation.
fn error_of(outcome: Outcome) -> String {
    outcome.unwrap_err().0
}

/// Waits for a condition, and panics on timeout.
fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let end = Instant::now() + LONG_TIMEOUT;
    while !condition() {
        assert!(
            Instant::now() < end,
            "in {LONG_TIMEOUT:?} it has not come: {what}"
        );
        sleep(Duration::from_millis(5));
    }
}

/// A progress callback that discards its messages.
fn ignore_progress(_progress: &str) {}

/// A temporary directory that is removed when the test ends.
struct TestDir(PathBuf);

impl TestDir {
    fn new() -> Self {
        static NEXT_DIR_NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NEXT_DIR_NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("quorum-kinds-{}-{number}", std::process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn path(&self) -> &Path {
        &self.0
    }

    /// Writes an executable script into the directory, and returns its path.
    fn write_script(&self, name: &str, text: &str) -> String {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        test_support::write_script(&path, text);
        path.display().to_string()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.join(name)).unwrap_or_default()
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        let _best_effort = fs::remove_dir_all(&self.0);
    }
}
