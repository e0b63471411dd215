//! What a disk contains, for reports and warnings.

use super::session::Session;
use quorum_arbiter::internal::classify::Contents;
use schemars::JsonSchema;
use serde::Serialize;

/// Searches the disk and its partitions for known formats.
pub(crate) fn read(session: &mut Session) -> Contents {
    let timeout = session.timeout();
    Contents::of_disk(&mut session.disk, timeout)
}

/// Returns a warning if a reservation may lock other cluster software out of the disk.
pub(super) fn lockout_warning(session: &mut Session) -> Option<String> {
    let content = read(session).shared()?;
    Some(format!(
        "{} appears to carry {content}, which several hosts write at once; a reservation can lock them out",
        session.name()
    ))
}

/// The formats whose signatures are on a disk. An empty list does not mean that it is blank.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ContentSummary {
    found: Vec<FoundContent>,
    /// Why the list may be incomplete.
    unreadable: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct FoundContent {
    what: &'static str,
    /// The partition's number, or null for the whole disk.
    partition: Option<u8>,
    /// Whether several hosts write this format at once.
    shared: bool,
}

impl From<&Contents> for ContentSummary {
    fn from(contents: &Contents) -> Self {
        let found = contents.found.iter().map(|content| FoundContent {
            what: content.what,
            partition: content.partition,
            shared: content.is_shared,
        });
        Self {
            found: found.collect(),
            unreadable: contents.unreadable.as_ref().map(ToString::to_string),
        }
    }
}
