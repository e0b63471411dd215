//! Further inputs of the replica controller. Not part of the supported API.

pub use super::async_loss::unaccepted_async_loss;
pub use super::content::{Comparison, Content, LastRun, LogHistory};
pub use super::move_losses::MoveLosses;
pub use super::provenance::{Doubt, Provenance};
pub use crate::node::yielding::may_lose_partition;

use super::{Inspection, ReplicationContext};
use crate::ids::Position;
use crate::views::Copies;
use std::collections::BTreeSet;

/// The part of an [`Inspection`] that only our own drivers provide.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Circumstances {
    /// What the copies hold. `None` if an operator has given this copy up.
    pub comparison: Option<Comparison>,
    /// The origin of the copy's data, or `None` if the copy is new to the group.
    pub provenance: Option<Provenance>,
    /// Whether the copy's type recognises its data as a backup.
    pub is_backup: bool,
    /// Another node that is online, and whose copy [is restored](Inspection::is_restored).
    pub restored_on: Option<String>,
    /// Whether an operator's hold keeps this standby from being started.
    pub is_held: bool,
    /// On a primary that acknowledges nothing alone: the synchronous copies whose nodes are away,
    /// or have not reported that they detached. A detached copy must be stale to follow again.
    pub absent_under_strict: BTreeSet<String>,
    /// The result of [`may_lose_partition`] for this node.
    pub may_lose_partition: bool,
}

/// Returns the circumstances of a copy.
#[must_use]
pub const fn circumstances(copy: &Inspection) -> &Circumstances {
    &copy.circumstances
}

/// Sets the circumstances of a copy.
pub fn set_circumstances(copy: &mut Inspection, circumstances: Circumstances) {
    copy.circumstances = circumstances;
}

/// Returns the entry of the group's first record, which distinguishes the group from an earlier
/// one of the same name. It is `None` if that entry was written below level 4.
#[must_use]
pub const fn first_entry(record: &Copies) -> Option<Position> {
    record.first_at
}

/// Returns the time of the request to refill the copy on this node, if it is later than the one
/// that was `done`. A log that was rolled back can have an earlier request.
#[must_use]
pub fn pending_refill(duty: &ReplicationContext, done: Option<u64>) -> Option<u64> {
    let mut all = duty.record.iter().flat_map(|one| &one.refills);
    let asked = all.find(|one| one.node == duty.me)?.at_ms;
    (Some(asked) > done).then_some(asked)
}

/// Returns whether the record calls the copy on `node` current or stale.
#[must_use]
pub fn is_recorded(record: &Copies, node: &str) -> bool {
    record.is_current_on(node) || record.stale.iter().any(|one| one.node == node)
}
