//! What the database says of a group's guest, of its migration, and of the room that a group takes.

use super::read::{Broken, Reader};
use super::{Assignment, Group, Resource};
use crate::guest::{ADOPT, BOOT, ORIGIN, STRICT, plain_boot_digest};
use crate::ids::Position;
use crate::migration::{GUEST, Migration, Stage};
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

/// Memory and processors: what a group takes, or what a node has. Zero means that nobody counts it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Size {
    /// In MiB.
    #[n(0)]
    pub memory: u64,
    /// Processors.
    #[n(1)]
    pub processors: u64,
}

impl Size {
    /// Both together.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            memory: self.memory.saturating_add(other.memory),
            processors: self.processors.saturating_add(other.processors),
        }
    }

    /// What is left of this without the other.
    #[must_use]
    pub const fn minus(self, other: Self) -> Self {
        Self {
            memory: self.memory.saturating_sub(other.memory),
            processors: self.processors.saturating_sub(other.processors),
        }
    }

    pub(super) fn read(read: &Reader<'_>) -> Result<Self, Broken> {
        Ok(Self {
            memory: read.number("memory", 0)?.into(),
            processors: read.number("processors", 0)?.into(),
        })
    }
}

/// MiB as people read them.
#[must_use]
pub fn memory_text(mib: u64) -> String {
    match (mib / 1024, mib % 1024 * 10 / 1024) {
        (0, _) => format!("{mib} MiB"),
        (gib, 0) => format!("{gib} GiB"),
        (gib, tenths) => format!("{gib}.{tenths} GiB"),
    }
}

/// The migration of this assignment. A release ends it, and so does an assignment by a version that does not know these keys.
pub(super) fn migration(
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
    let at_ms = read.moment("migration_ms")?.unwrap_or_default();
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

/// The migration from whose copy this assignment continues.
pub(super) fn continues(
    read: &Reader<'_>,
    present: Option<&Assignment>,
) -> Result<Option<Position>, Broken> {
    let is_present = read.position("continues_in")? == present.map(|present| present.at);
    Ok(read.position("continues")?.filter(|_| is_present))
}

/// The memory that the guests among these resources have by their definitions.
pub(super) fn memory_of<'a>(resources: impl Iterator<Item = &'a Resource>) -> u64 {
    let guests = resources.filter(|one| one.kind == GUEST);
    let memory = guests.filter_map(|one| one.parameters.get("memory")?.parse::<u32>().ok());
    memory.map(u64::from).sum()
}

impl Resource {
    /// Its parameters, with those that the cluster adds for a guest.
    #[must_use]
    pub fn given(&self) -> BTreeMap<String, String> {
        let mut given = self.parameters.clone();
        if self.strict {
            given.insert(STRICT.to_owned(), "yes".to_owned());
        }
        let boot = self.boot.as_deref().and_then(|boot| boot.split_once(' '));
        if let Some((_, kept)) = boot.filter(|(of, _)| *of == plain_boot_digest(&given)) {
            given.insert(BOOT.to_owned(), kept.to_owned());
        }
        given
    }
}

impl Group {
    /// The keys of an open migration.
    pub(crate) const MIGRATION: &[&str] = &[
        "migration",
        "migration_of",
        "migration_to",
        "migration_stage",
        "migration_ms",
    ];

    /// Its guests.
    pub fn guests(&self) -> impl Iterator<Item = &Resource> {
        self.resources.values().filter(|one| one.kind == GUEST)
    }

    /// The node on which its guest already runs, until the cluster has taken it over.
    pub(crate) fn is_handed_over_on(&self) -> Option<&str> {
        let guest = self
            .guests()
            .find(|one| one.parameters.contains_key(ADOPT))?;
        guest.parameters.get(ORIGIN).map(String::as_str)
    }

    /// Its guest, if that can move while it runs: the only one, and independent of the other resources.
    #[must_use]
    pub fn live_guest(&self) -> Option<&Resource> {
        let resources = self.resources.values();
        let mut guests = resources.filter(|one| one.kind == GUEST && one.wanted);
        let guest = guests.next().filter(|_| guests.next().is_none())?;
        let is_live = guest.parameters.get("live").is_none_or(|live| live != "no");
        // Only one node at a time can use replicated data.
        let is_live = is_live && self.replicated().next().is_none();
        (is_live && guest.needs.is_empty() && !self.is_on_quorum_disk()).then_some(guest)
    }

    /// The node on which a copy of its guest takes room, besides the node that is named for it.
    #[must_use]
    pub fn copy_on(&self) -> Option<&str> {
        let migration = self.migration.as_ref()?;
        (migration.stage != Stage::Switched).then_some(migration.to.as_str())
    }
}
