//! The database's view of a group's guest, its migration, and the capacity that a group uses.

use super::guest_parameters::{
    ADOPT, BOOT_DIGEST_PARAMETER, HOST_FENCED, ORIGIN, STRICT, plain_boot_digest,
};
use super::migration::Stage;
use super::read::{Broken, Reader};
use super::{Group, Resource};
use crate::kinds::TypeFacts;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

/// The memory and processors that a group uses or a node offers. Zero means not tracked.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Size {
    /// Memory, in MiB.
    #[n(0)]
    pub memory: u64,
    /// Number of processors.
    #[n(1)]
    pub processors: u64,
}

impl Size {
    /// Returns the saturating sum.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            memory: self.memory.saturating_add(other.memory),
            processors: self.processors.saturating_add(other.processors),
        }
    }

    /// Returns the saturating difference.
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

/// Formats a size given in MiB for display.
#[must_use]
pub fn memory_text(mib: u64) -> String {
    match (mib / 1024, mib % 1024 * 10 / 1024) {
        (0, _) => format!("{mib} MiB"),
        (gib, 0) => format!("{gib} GiB"),
        (gib, tenths) => format!("{gib}.{tenths} GiB"),
    }
}

/// Returns the total memory in the definitions of the guests among `resources`, in MiB.
pub(super) fn memory_of<'a>(resources: impl Iterator<Item = &'a Resource>) -> u64 {
    let guests = resources.filter(|one| TypeFacts::of(&one.kind).is_guest());
    let memory = guests.filter_map(|one| one.parameters.get("memory")?.parse::<u32>().ok());
    memory.map(u64::from).sum()
}

impl Resource {
    /// Returns the resource's parameters, including those that the cluster adds for a guest.
    #[must_use]
    pub fn effective_parameters(&self) -> BTreeMap<String, String> {
        let mut given = self.parameters.clone();
        if !self.secrets().is_empty() {
            given.insert(
                super::secrets::SPEC_PARAMETER.to_owned(),
                self.secrets().join(","),
            );
        }
        if self.strict {
            given.insert(STRICT.to_owned(), "yes".to_owned());
        }
        if self.is_host_fenced {
            given.insert(HOST_FENCED.to_owned(), "yes".to_owned());
        }
        let boot = self.boot().and_then(|boot| boot.split_once(' '));
        if let Some((_, kept)) = boot.filter(|(of, _)| *of == plain_boot_digest(&given)) {
            given.insert(BOOT_DIGEST_PARAMETER.to_owned(), kept.to_owned());
        }
        given
    }
}

impl Group {
    /// The keys of a migration in progress.
    pub(crate) const MIGRATION_KEYS: &[&str] = &[
        "migration",
        "migration_of",
        "migration_to",
        "migration_stage",
        "migration_ms",
    ];

    /// Returns the group's guests.
    pub fn guests(&self) -> impl Iterator<Item = &Resource> {
        self.resources
            .values()
            .filter(|one| TypeFacts::of(&one.kind).is_guest())
    }

    /// Returns the node where the group's guest is already running, if the cluster has not adopted
    /// the guest yet.
    pub(crate) fn adoption_node(&self) -> Option<&str> {
        if let Some(adopted) = self.sightings().find(|one| one.is_adopted) {
            return Some(&adopted.node_name);
        }
        let guest = self
            .guests()
            .find(|one| one.parameters.contains_key(ADOPT))?;
        guest.parameters.get(ORIGIN).map(String::as_str)
    }

    /// Returns the group's guest if it supports live migration. The guest must be the only one in
    /// the group, and independent of the other resources.
    #[must_use]
    pub fn live_guest(&self) -> Option<&Resource> {
        let resources = self.resources.values();
        let mut guests = resources.filter(|one| TypeFacts::of(&one.kind).is_guest() && one.wanted);
        let guest = guests.next().filter(|_| guests.next().is_none())?;
        let is_live = guest.parameters.get("live").is_none_or(|live| live != "no");
        // Only one node at a time can use replicated data.
        let is_live = is_live && self.replicated().next().is_none();
        (is_live && guest.needs.is_empty() && !self.is_on_quorum_disk()).then_some(guest)
    }

    /// Returns the node, other than the assigned one, on which a migrating guest uses capacity.
    #[must_use]
    pub fn migration_copy_node(&self) -> Option<&str> {
        let migration = self.migration.as_ref()?;
        (migration.stage != Stage::Switched).then_some(migration.to.as_str())
    }
}
