//! Records which copies of a replicated group's data have every acknowledged write.

use super::marks::{Marks, parse_marks};
use super::read::{Broken, Reader};
use super::{Cluster, Failure, Group, Resource};
use crate::ids::Position;
use crate::kinds::{self, TypeFacts};
use minicbor::{Decode, Encode};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Which copies of a group's data are current. One record covers all its replicated resources.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Copies {
    /// The nodes whose copies have every acknowledged write.
    pub current: Vec<String>,
    /// The entry that wrote this record. A request to replace the record must cite this position.
    pub at: Position,
    /// When each formerly current copy became stale.
    pub stale: Vec<Failure>,
    /// The last log entry in which an operator chose a copy and accepted data loss.
    pub accepted: Option<Position>,
    /// The last entry by which an operator chose a restored copy.
    pub restored: Option<Position>,
    /// The mark of each resource that has one. A mark is a point in the data's history that every
    /// current copy contains.
    pub marks: Marks,
    /// The write guarantee, or `None` if every write is guaranteed to be on every current copy.
    pub quorum: Option<Quorum>,
    /// When an operator last requested a full resynchronisation of each listed copy.
    pub refills: Vec<Failure>,
    /// The protocol level of the first record. A group keeps the defaults with which it was set up.
    pub first_level: u32,
    /// The entry of the group's first record, which distinguishes the group from an earlier one of
    /// the same name. A record from below level 4 has none.
    pub first_at: Option<Position>,
    /// The time of the last recovery of the cluster's log before this record was written.
    recovered_ms: u64,
}

/// Each acknowledged write is on the primary, and may be missing on some of the current standbys.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Quorum {
    /// The node with the primary.
    #[n(0)]
    pub primary: String,
    /// Any given write is missing from at most this many standbys. The bound still holds after a
    /// standby is evicted.
    #[n(1)]
    pub misses: u8,
}

impl Quorum {
    pub(crate) fn new(primary: &str, misses: u8) -> Self {
        let primary = primary.to_owned();
        Self { primary, misses }
    }
}

/// The group settings that determine which copies a write waits for.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Replication {
    /// Whether a write must reach more than one copy before it is acknowledged.
    pub is_strict: bool,
    /// How many standbys have to confirm a write; `None` for all that are current.
    pub acks: Option<usize>,
    /// The nodes whose copies follow asynchronously. Writes do not wait for these copies, and they
    /// never count as current.
    pub asynchronous: Vec<String>,
}

impl Replication {
    pub(super) fn read(read: &Reader<'_>) -> Result<Self, Broken> {
        let acks = usize::try_from(read.number("acks", 0)?).ok();
        Ok(Self {
            is_strict: read.flag("strict")?,
            acks: acks.filter(|acks| *acks > 0),
            asynchronous: read.list("async")?,
        })
    }

    /// Returns whether writes never wait for the copy on `node`.
    #[must_use]
    pub fn is_asynchronous(&self, node: &str) -> bool {
        self.asynchronous.iter().any(|one| one == node)
    }
}

impl Copies {
    /// The keys of the record, below its group.
    pub(crate) const KEYS: [&str; 12] = [
        "current",
        "current_at",
        "current_log",
        "stale",
        "accepted",
        "restored",
        "marks",
        "quorum_primary",
        "quorum_misses",
        "refills",
        "first_level",
        "first_at",
    ];

    pub(super) fn read(read: &Reader<'_>) -> Result<Option<Self>, Broken> {
        let Some(at) = read.position("current_at")? else {
            return Ok(None);
        };
        let marks = parse_marks(&read.list("marks")?);
        let misses = u8::try_from(read.number("quorum_misses", 0)?).unwrap_or(u8::MAX);
        let primary = read.text("quorum_primary")?;
        Ok(Some(Self {
            restored: read.position("restored")?,
            marks: marks.map_err(|why| read.field_error("marks", why))?,
            quorum: primary.map(|primary| Quorum { primary, misses }),
            refills: read.parsed_list("refills")?,
            first_level: read.number("first_level", 1)?,
            first_at: read.position("first_at")?,
            current: read.list("current")?,
            at,
            stale: read.parsed_list("stale")?,
            accepted: read.position("accepted")?,
            recovered_ms: read.timestamp_ms("current_log")?.unwrap_or_default(),
        }))
    }

    /// Returns whether the copy on `node` is current.
    #[must_use]
    pub fn is_current_on(&self, node: &str) -> bool {
        self.current.iter().any(|one| one == node)
    }

    /// Returns whether the cluster log was recovered after this record was written. If so, a newer
    /// record may have been lost, and this record must not be used to promote a copy.
    #[must_use]
    pub const fn predates_log_recovery(&self, cluster: &Cluster) -> bool {
        self.recovered_ms != cluster.disk_since.recovered_ms
    }
}

impl Resource {
    /// The parameter that gives an agent or a user-defined type a standby on each node.
    pub const STANDBYS: &str = "standbys";

    /// Returns whether each node of the group keeps a copy of this resource's data.
    #[must_use]
    pub fn is_replicated(&self) -> bool {
        let standbys = self.parameters.get(Self::STANDBYS);
        Self::replicates(&self.kind, standbys.map(String::as_str))
    }

    /// Returns whether a resource of type `kind` is replicated, given its parameter
    /// [`Self::STANDBYS`].
    #[must_use]
    pub fn replicates(kind: &str, standbys: Option<&str>) -> bool {
        match TypeFacts::of(kind).replication {
            kinds::Replication::Never => false,
            kinds::Replication::Optional => standbys == Some("yes"),
            kinds::Replication::Blocks | kinds::Replication::Log => true,
        }
    }
}

impl Group {
    /// Returns the group's replicated resources.
    pub fn replicated(&self) -> impl Iterator<Item = &Resource> {
        self.resources.values().filter(|one| one.is_replicated())
    }

    /// Returns the group's addresses, unless one of them may come up only after `resource`.
    #[must_use]
    pub fn addresses_before(&self, resource: &Resource) -> Option<Vec<IpAddr>> {
        let (mut earlier, mut next) = (BTreeSet::new(), Vec::from_iter(&resource.needs));
        while let Some(name) = next.pop() {
            if earlier.insert(name) {
                next.extend(
                    self.resources
                        .get(name)
                        .into_iter()
                        .flat_map(|one| &one.needs),
                );
            }
        }
        let all = self.resources.values();
        all.filter(|one| TypeFacts::of(&one.kind).address_parameter.is_some())
            .map(|one| {
                let address = kinds::client_address(&one.kind, &one.parameters);
                address.filter(|_| earlier.contains(&one.name))
            })
            .collect()
    }

    /// Returns whether `node` keeps a copy of the group's data.
    #[must_use]
    pub fn has_copy_on(&self, node: &str) -> bool {
        let is_allowed = self.only.is_empty() || self.only.iter().any(|one| one == node);
        is_allowed && self.replicated().next().is_some()
    }
}
