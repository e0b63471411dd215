//! The record of a replicated group: which copies of its data have every acknowledged write.

use super::read::{Broken, Reader};
use super::{Cluster, Failure, Group, Resource};
use crate::ids::Position;

/// Which copies of a group's data are current. One record covers all its replicated resources.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Copies {
    /// The nodes whose copies have every acknowledged write.
    pub current: Vec<String>,
    /// The entry that wrote this record. A request for another record has to name it.
    pub at: Position,
    /// When each copy that was current became stale.
    pub stale: Vec<Failure>,
    /// The last entry by which an operator chose a copy and accepted a loss.
    pub accepted: Option<Position>,
    /// The last recovery of the cluster's log at the time of the entry.
    recovered_ms: u64,
}

impl Copies {
    /// The keys of the record, below its group.
    pub(crate) const KEYS: [&str; 5] =
        ["current", "current_at", "current_log", "stale", "accepted"];

    pub(super) fn read(read: &Reader<'_>) -> Result<Option<Self>, Broken> {
        let Some(at) = read.position("current_at")? else {
            return Ok(None);
        };
        Ok(Some(Self {
            current: read.list("current")?,
            at,
            stale: read.all_parsed("stale")?,
            accepted: read.position("accepted")?,
            recovered_ms: read.moment("current_log")?.unwrap_or_default(),
        }))
    }

    /// Whether this node's copy is current.
    #[must_use]
    pub fn names(&self, node: &str) -> bool {
        self.current.iter().any(|one| one == node)
    }

    /// Whether the log was recovered after this record was written. A later record may have been
    /// lost then, so this one allows no promotion.
    #[must_use]
    pub const fn is_doubted(&self, cluster: &Cluster) -> bool {
        self.recovered_ms != cluster.disk_since.recovered_ms
    }
}

impl Resource {
    /// The parameter that gives an agent or a type of the user's own a standby on each node.
    pub const STANDBYS: &str = "standbys";

    /// Whether each node of its group keeps a copy of its data.
    #[must_use]
    pub fn is_replicated(&self) -> bool {
        let standbys = self.parameters.get(Self::STANDBYS);
        Self::replicates(&self.kind, standbys.map(String::as_str))
    }

    /// The same for a type and the value of its parameter [`Self::STANDBYS`].
    #[must_use]
    pub fn replicates(kind: &str, standbys: Option<&str>) -> bool {
        let can_choose = kind == "program" || kind.starts_with("ocf:");
        matches!(kind, "mirror" | "postgresql") || can_choose && standbys == Some("yes")
    }
}

impl Group {
    /// Its replicated resources.
    pub fn replicated(&self) -> impl Iterator<Item = &Resource> {
        self.resources.values().filter(|one| one.is_replicated())
    }

    /// Whether this node keeps a copy of its data.
    #[must_use]
    pub fn has_copy_on(&self, node: &str) -> bool {
        let is_allowed = self.only.is_empty() || self.only.iter().any(|one| one == node);
        is_allowed && self.replicated().next().is_some()
    }
}
