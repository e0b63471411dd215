//! A replicated group runs only where the record names a current copy of its data.

use super::board::Board;
use super::{Obstacle, Wait};
use crate::views::Group;

impl Board<'_> {
    /// What is wrong with this node's copy. Before its first start a group may go anywhere.
    pub(super) fn copy_obstacle(&self, group: &Group, node: &str) -> Option<Obstacle> {
        let record = group.copies.as_ref()?;
        if record.is_doubted(&self.views.cluster) {
            return Some(Obstacle::DoubtedCopy);
        }
        (!record.names(node)).then_some(Obstacle::StaleCopy)
    }

    /// The nodes with current copies, if none of them is online.
    pub(super) fn waits_for_copy(&self, group: &Group) -> Option<Wait> {
        let record = group.copies.as_ref()?;
        if record.is_doubted(&self.views.cluster) {
            return Some(Wait::Copy(Vec::new()));
        }
        let is_online = record.current.iter().any(|node| self.seen.is_member(node));
        (!is_online).then(|| Wait::Copy(record.current.clone()))
    }
}
