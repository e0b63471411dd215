//! The settings and records that decide how patient the cluster is with a failed group or a silent
//! node.

use super::read::{Broken, Reader};
use super::{Group, Views};
use crate::kinds::{Role, TypeFacts};
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The largest `tolerate_s`. A node ends a group that has been frozen for twice as long.
pub(crate) const TOLERANCE_MAX_S: u32 = 300;

/// The settings that the cluster has for all groups, and that a group can override.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Patience {
    tolerate_s: Option<u32>,
    retry: Option<bool>,
}

impl Patience {
    pub(super) fn read(read: &Reader<'_>) -> Result<Self, Broken> {
        Ok(Self {
            tolerate_s: read.optional_number("tolerate_s")?,
            retry: read.has("retry").then_some(read.flag("retry")?),
        })
    }

    pub(crate) fn tolerance(self) -> Option<Duration> {
        Some(Duration::from_secs(self.tolerate_s?.into()))
    }
}

impl Views {
    /// Returns how long the group waits for its silent node. A group on the quorum disk does not
    /// wait, because its node has lost that disk.
    pub(crate) fn tolerance_of(&self, group: &Group) -> Duration {
        let set = group.patience.tolerance();
        set.or(self.cluster.patience.tolerance())
            .filter(|_| !group.is_on_quorum_disk())
            .unwrap_or_default()
    }

    /// Returns whether the settings allow retrying the group after it has failed everywhere.
    pub(crate) fn allows_retry(&self, group: &Group) -> bool {
        let set = group.patience.retry.or(self.cluster.patience.retry);
        set.unwrap_or(true)
    }

    /// Returns whether the group has failed everywhere, and only an operator may start it again.
    pub(crate) fn stays_failed(&self, group: &Group) -> bool {
        let has_failed = group.failed.is_some() && group.retries.is_some() && !group.mended;
        has_failed && !self.allows_retry(group)
    }
}

impl Group {
    /// Returns whether the group has data or a guest, which makes a move costly.
    pub(crate) fn has_state(&self) -> bool {
        let has_data = self.copies.is_some() || !self.declared_storage.is_empty();
        has_data
            || self.resources.values().any(|one| {
                let facts = TypeFacts::of(&one.kind);
                facts.is_guest() || one.is_storage() || !one.follows.is_empty()
            })
    }
}

impl super::Resource {
    /// Returns whether the resource is a file system or a volume.
    pub(crate) fn is_storage(&self) -> bool {
        let facts = TypeFacts::of(&self.kind);
        facts.role == Role::FileSystem
            || facts.is_mirrored()
            || super::data_disks::activates_volumes(&self.kind)
    }
}

/// The measured length of a start, or of a node's silence.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Measurement {
    /// When it ended, in milliseconds since 1970.
    at_ms: u64,
    pub(crate) seconds: u32,
}

impl Measurement {
    /// How long a measurement is taken to be typical.
    const PERIOD: Duration = Duration::from_hours(30 * 24);

    /// Rounds `span` up to whole seconds.
    pub(crate) fn new(at_ms: u64, span: Duration) -> Self {
        let seconds = u32::try_from(span.as_millis().div_ceil(1000)).unwrap_or(u32::MAX);
        Self { at_ms, seconds }
    }

    pub(crate) fn is_recent(self, wall_ms: u64) -> bool {
        self.is_within(Self::PERIOD, wall_ms)
    }

    pub(crate) fn is_within(self, period: Duration, wall_ms: u64) -> bool {
        u128::from(wall_ms.abs_diff(self.at_ms)) < period.as_millis()
    }
}

/// Formats the measurement as it is stored in the database.
impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.at_ms, self.seconds)
    }
}

impl FromStr for Measurement {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = text.split_once(' ').and_then(|(at_ms, seconds)| {
            Some(Self {
                at_ms: at_ms.parse().ok()?,
                seconds: seconds.parse().ok()?,
            })
        });
        read.ok_or_else(|| format!("contains the invalid entry {text:?}; expected two numbers"))
    }
}
