//! What a node without a replica learns from a log that may have uncommitted records.
//!
//! Such a node knows neither whether it may contend, nor the nodes that have joined after it. If it
//! can read no log that a majority of the disks confirms, it takes both from the latest one.
//!
//! Invariant: this copy never becomes the replica. So it is not stored, read by a client, sent to a
//! peer or used for a recovery.

use super::{Node, Now};
use crate::database::Database;
use crate::ids::Position;
use crate::membership::Role;

/// Returns the database that lists the nodes to which `node` talks: its replica, or else its
/// unconfirmed copy.
#[must_use]
pub fn node_directory(node: &Node) -> &Database {
    node.unconfirmed
        .as_ref()
        .unwrap_or(node.replica().database())
}

impl Node {
    /// Handles a log that only a minority of the disks is known to have.
    pub(crate) fn on_unconfirmed_log(&mut self, now: Now, log: Database) {
        let views = log.views();
        if self.replica().position() != Position::START
            || self.membership.role(now.at) != Role::Seeking
            || log.cluster() != Some(self.cluster)
            || (self.membership).knows_recovery_after(views.cluster.disk_since)
        {
            return;
        }
        let nodes = self.standings_in(views);
        self.membership.set_nodes(now.at, &nodes);
        self.unconfirmed = Some(log);
        self.propagate_outputs(now);
    }
}
