//! What a disk contains, for reports and refusals.

use super::session::Session;
use crate::common::exit::{Exit, Failure};
use quorum_arbiter::disk::classify::Contents;
use schemars::JsonSchema;
use serde::Serialize;

/// Searches the disk and its partitions for known formats.
pub(crate) fn read(session: &mut Session) -> Contents {
    let timeout = session.timeout();
    Contents::of_disk(&mut session.disk, timeout)
}

/// The consent to reserve a disk of other cluster software.
#[derive(clap::Args, Clone, Copy, Debug)]
pub(super) struct SharedContentArgs {
    /// Reserve the disk even if it has the signature of other cluster software, such as SBD,
    /// sanlock or GFS2. Any host that still uses it can be locked out
    #[arg(long)]
    accept_shared_content: bool,
}

impl SharedContentArgs {
    /// Fails if a reservation may lock other cluster software out of the disk.
    pub(super) fn check(self, session: &mut Session) -> Result<(), Failure> {
        let found = (!self.accept_shared_content).then(|| read(session).shared());
        let Some(content) = found.flatten() else {
            return Ok(());
        };
        Err(Failure::new(
            Exit::Foreign,
            format!(
                "nothing was sent: {} appears to carry {content}, which several hosts write at \
                 once; a reservation can lock them out",
                session.name()
            ),
            "choose another disk; if no host uses this content any more, or the reservation admits \
             all of them, pass --accept-shared-content",
        ))
    }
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
