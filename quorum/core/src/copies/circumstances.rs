//! What the replica controller knows about a copy beside its state.

use super::ReplicationContext;
use crate::copies::Comparison;
use crate::copies::Provenance;
use crate::views::Copies;
use std::collections::BTreeSet;

/// The part of an [`super::Inspection`] that only our own drivers provide.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Circumstances {
    /// What the copies hold. `None` if an operator has given this copy up.
    pub comparison: Option<Comparison>,
    /// The origin of the copy's data, or `None` if the copy is new to the group.
    pub provenance: Option<Provenance>,
    /// Whether the copy's type recognises its data as a backup.
    pub is_backup: bool,
    /// Another node that is online, and whose copy [is restored](super::Inspection::is_restored).
    pub restored_on: Option<String>,
    /// Whether an operator's hold keeps this standby from being started.
    pub is_held: bool,
    /// On a primary that acknowledges nothing alone: the synchronous copies whose nodes are away,
    /// or have not reported that they detached. A detached copy must be stale to follow again.
    pub absent_under_strict: BTreeSet<String>,
    /// The result of `may_lose_partition` for this node.
    pub may_lose_partition: bool,
}

impl ReplicationContext {
    /// Returns the time of the request to refill the copy on this node, if it is later than the one
    /// that was `done`. A log that was rolled back can have an earlier request.
    #[must_use]
    pub fn pending_refill(&self, done: Option<u64>) -> Option<u64> {
        let mut all = self.record.iter().flat_map(|one| &one.refills);
        let asked = all.find(|one| one.node == self.me)?.at_ms;
        (Some(asked) > done).then_some(asked)
    }
}

impl Copies {
    /// Returns whether the record calls the copy on `node` current or stale.
    #[must_use]
    pub fn is_recorded(&self, node: &str) -> bool {
        self.is_current_on(node) || self.stale.iter().any(|one| one.node == node)
    }
}
