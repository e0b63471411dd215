//! The record of a guest's live migration.

use super::Assignment;
use super::read::{Broken, Reader};
use crate::ids::Position;

/// A migration that is in progress according to the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Migration {
    /// The position of the record that started the migration, which also identifies it.
    pub since: Position,
    /// The target.
    pub to: String,
    /// The current stage.
    pub stage: Stage,
    /// The start time, in milliseconds since 1970.
    pub at_ms: u64,
}

/// The stage of a migration.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Stage {
    /// Both nodes check that the guest can move. Nothing has stopped.
    Check,
    /// The other resources of the group stop.
    Quiet,
    /// The source copies the guest.
    Copy,
    /// The source should abort copying the guest. The result that the source reports still decides
    /// the migration's outcome.
    Cancel,
    /// The guest stays, and the source resumes it.
    Resume,
    /// The guest is assigned to the target, which resumes its copy.
    Switched,
}

impl Stage {
    pub(crate) const STORED_NAMES: &[&str] =
        &["check", "quiet", "copy", "cancel", "resume", "switched"];
    const ALL: [Self; 6] = [
        Self::Check,
        Self::Quiet,
        Self::Copy,
        Self::Cancel,
        Self::Resume,
        Self::Switched,
    ];

    /// Returns the stage's name in the database.
    #[must_use]
    pub const fn word(self) -> &'static str {
        Self::STORED_NAMES[self as usize]
    }

    /// Parses a stage name.
    #[must_use]
    pub fn of(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|stage| stage.word() == word)
    }

    /// Returns whether the source may have begun to copy the guest, and still has the assignment.
    #[must_use]
    pub const fn has_begun(self) -> bool {
        matches!(self, Self::Copy | Self::Cancel | Self::Resume)
    }
}

/// Reads the migration for the group's current assignment. The migration ends when the group is
/// instructed to stop. It also ends when a version that does not know the migration keys reassigns
/// the group.
pub(super) fn read_migration(
    read: &Reader<'_>,
    present: Option<&Assignment>,
) -> Result<Option<Migration>, Broken> {
    let of = read.position("migration_of")?;
    if !present.is_some_and(|present| !present.released && Some(present.at) == of) {
        return Ok(None);
    }
    let stage = read.text("migration_stage")?;
    let stage = stage.as_deref().and_then(Stage::of);
    let (since, to) = (read.position("migration")?, read.text("migration_to")?);
    let at_ms = read.timestamp_ms("migration_ms")?.unwrap_or_default();
    Ok(since
        .zip(to)
        .zip(stage)
        .map(|((since, to), stage)| Migration {
            since,
            to,
            stage,
            at_ms,
        }))
}

/// If this assignment resumes a migrated guest, reads the position of that migration.
pub(super) fn read_resumed_migration(
    read: &Reader<'_>,
    present: Option<&Assignment>,
) -> Result<Option<Position>, Broken> {
    let is_present = read.position("continues_in")? == present.map(|present| present.at);
    Ok(read.position("continues")?.filter(|_| is_present))
}
