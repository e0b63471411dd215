//! Recognises the log entry that evicts this node.
//!
//! Nothing else proves an eviction. A peer that rejects this node may have an old replica, and a
//! database without this node may have been recovered from before its admission.

use super::Node;
use crate::database::Effect;
use crate::views::{Views, key};

/// Returns whether `node` has applied the entry that evicts it.
#[must_use]
pub const fn has_applied_eviction(node: &Node) -> bool {
    node.is_evicted
}

impl Node {
    /// Follows the replica to `views`, which are about to replace the cached ones.
    pub(super) fn track_eviction(&mut self, views: &Views) {
        match views.node_by_identity(self.me, &self.fingerprint) {
            Some(own) => self.is_evicted = own.evicted,
            None => self.is_evicted |= self.has_passed_eviction(),
        }
    }

    /// Returns whether the eviction has arrived together with the entry that removes the node.
    fn has_passed_eviction(&self) -> bool {
        let Some(own) = self.views().node_by_identity(self.me, &self.fingerprint) else {
            return false;
        };
        let eviction = Effect::Set(key(&["nodes", &own.name, "evicted"]), true.into());
        let mut records = self
            .replica()
            .records_after(self.views.position)
            .into_iter()
            .flatten();
        records.any(|record| record.transaction().effects().contains(&eviction))
    }
}
