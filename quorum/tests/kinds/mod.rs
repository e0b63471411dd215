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
use std::path::Path;
use std::time::Duration;
use test_support::Scratch;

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

/// A progress callback that discards its messages.
fn ignore_progress(_progress: &str) {}

/// A temporary directory that is removed when the test ends.
struct TestDir(Scratch);

impl TestDir {
    fn new() -> Self {
        Self(Scratch::dir())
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
