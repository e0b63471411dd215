//! Decides when the local files that follow a resource are stored, and what a stop waits for.
//!
//! ```text
//!   resource stops ─► read ─► log the files ─────────────► "stopped" ─► start on the next node
//!                       └─ error or timeout ─► log that ─► "stopped" ─► start again in place
//! ```
//!
//! Invariants:
//! * Only the group's current assignment stores files, with one request at a time for a resource.
//! * A planned stop is reported only once the log has the last files, or records that it lacks
//!   them. The resource's dependencies, which may provide the files, run until they are read.
//! * That record keeps the group on its node for as long as the node can run it.
//! * A failover waits for nothing.

mod sync;
mod tracker;
mod update;

pub use sync::{Action, Reading, Request};
pub use tracker::Tracker;
pub use update::Update;

use crate::database::{Database, Value};
use crate::views::Group;

/// Returns the packed files that the database has for a resource.
#[must_use]
pub fn stored_files<'a>(database: &'a Database, group: &str, resource: &str) -> Option<&'a [u8]> {
    let key = format!("groups/{group}/resources/{resource}/files");
    let Value::Bytes(bytes) = database.get(&key)? else {
        return None;
    };
    Some(bytes)
}

/// Returns each resource whose newest files are only on the group's [`holder`], with the reason.
pub fn unstored(group: &Group) -> impl Iterator<Item = (&str, &str)> {
    let resources = group.resources.values();
    resources.filter_map(|one| Some((one.name.as_str(), one.unstored()?)))
}

/// Returns the node that runs the group, or ran it last.
#[must_use]
pub fn holder(group: &Group) -> Option<&str> {
    group.node().or(group.last.as_deref())
}
