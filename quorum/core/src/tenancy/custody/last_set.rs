//! What a machine keeps of a set of quorum disks outside of its copy of the database.
//!
//! Its seat names one disk. If that disk is lost, and the copy is lost too or falls back to one from before the set, nothing else would
//! lead to the other disks.

use crate::database::Database;
use crate::ids::{DiskSince, Position};
use crate::views::DiskPlace;
use minicbor::{Decode, Encode};

/// The disks that counted at one position. They only say where to look: their logs decide.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LastSet {
    #[n(0)]
    pub(super) disks: Vec<DiskPlace>,
    #[n(1)]
    pub(super) since: DiskSince,
    #[n(2)]
    pub(super) position: Position,
}

impl LastSet {
    /// What to keep in place of `kept`; none when this copy has the same set, an earlier one, or a single disk.
    #[must_use]
    pub fn after(kept: Option<&Self>, copy: &Database) -> Option<Self> {
        let cluster = &copy.views().cluster;
        let new = Self {
            disks: cluster.disks.as_ref()?.present.clone(),
            since: cluster.disk_since,
            position: copy.position(),
        };
        let is_news = |kept: &Self| {
            let differs = (&kept.disks, kept.since) != (&new.disks, new.since);
            differs && kept.is_behind(copy)
        };
        kept.is_none_or(is_news).then_some(new)
    }

    pub(super) fn is_behind(&self, copy: &Database) -> bool {
        (self.since, self.position) <= (copy.views().cluster.disk_since, copy.position())
    }
}
