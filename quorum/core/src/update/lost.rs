//! Finds the committed changes that only a discarded replica has.
//!
//! A node sets its replica aside before it has the log's state, and may restart in between. So it
//! first lists the replica's changes, and compares the list with its new replica once that is
//! current. Automatic decisions are not listed, because the owner makes them anew.

use super::message::ReplicaMismatch;
use super::replica::SetAsideReplica;
use crate::database::{Database, Effect, Standing, Transaction};

/// Maximum number of changes that are listed one by one.
const LISTED_MAX: usize = 1000;

/// Identifies a change in the history of a discarded replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeId {
    /// The change's position and the identifier of its epoch.
    pub standing: Standing,
    /// The time of the last recovery before the change, in milliseconds since 1970.
    pub recovered_ms: u64,
}

impl ChangeId {
    /// Returns whether a current replica lacks this change.
    #[must_use]
    pub fn is_missing_in(self, log: &Database) -> bool {
        let cluster = &log.views().cluster;
        if cluster.disk_since.recovered_ms <= self.recovered_ms {
            return !log.includes(self.standing);
        }
        // A recovery keeps the values of a replica, but not its positions.
        let kept = cluster.recovered_from;
        kept.is_some_and(|kept| self.standing.position > kept)
    }
}

impl SetAsideReplica {
    /// Lists the requested changes that the log may lack, oldest first. The first entry has no
    /// transaction, and stands for all changes that are too old to be listed.
    #[must_use]
    pub fn changes(&self) -> Vec<(ChangeId, Option<&Transaction>)> {
        if self.why != ReplicaMismatch::LogHasLost {
            return Vec::new();
        }
        let (database, tail) = (&self.replica.database, &self.replica.tail);
        let recovered_ms = database.views().cluster.disk_since.recovered_ms;
        let id = |standing| ChangeId {
            standing,
            recovered_ms,
        };
        let mut changes = vec![(id(tail.before()), None)];
        for entry in tail.entries() {
            let change = entry.record.transaction();
            let is_outage = change.effects().iter().all(Effect::concerns_history);
            if change.request.is_some() && !is_outage {
                changes.push((id(entry.standing), Some(change)));
            }
        }
        changes.drain(..changes.len().saturating_sub(LISTED_MAX + 1));
        changes[0].1 = None;
        changes
    }
}
