//! The marks that let an owner do without the promise of a node that is away.

use super::read::{Broken, Reader};
use super::{Edit, Node, Views, key};
use crate::database::Key;
use crate::ids::Position;
use std::time::Duration;

/// The default of `promise_s`, which covers a change of controllers in a disk array.
pub(super) const PROMISE_DEFAULT_S: u32 = 60;
pub(super) const PROMISE_MAX_S: i64 = 600;

/// The record that a node is absent.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct AbsenceMark {
    /// The position of the record.
    pub at: Position,
    /// How long after its last proof an owner may do without the node's promise, and so how much
    /// longer the node waits if it wins the disk. Later changes of `promise_s` do not affect it.
    pub limit: Duration,
}

impl AbsenceMark {
    const FIELDS: [&str; 2] = ["absent", "absent_s"];

    pub(super) fn read(read: &Reader<'_>) -> Result<Option<Self>, Broken> {
        let [at, limit] = Self::FIELDS;
        let limit = Duration::from_secs(read.number(limit, 0)?.into());
        Ok(read.position(at)?.map(|at| Self { at, limit }))
    }

    pub(crate) fn write(self, edit: &mut Edit<'_>, node: &str) {
        let [at, limit] = Self::FIELDS.map(|field| key(&["nodes", node, field]));
        edit.set(at, self.at.to_string());
        edit.set(limit, self.limit.as_secs().cast_signed());
    }

    pub(crate) fn remove(edit: &mut Edit<'_>, node: &str) {
        for field in Self::FIELDS {
            edit.delete(key(&["nodes", node, field]));
        }
    }

    pub(crate) fn is_stored_in(key: &Key) -> bool {
        let names: Vec<&str> = key.names().collect();
        matches!(names[..], ["nodes", _, field] if Self::FIELDS.contains(&field))
    }
}

impl Node {
    /// Returns how much longer a failover takes if this node wins the quorum disk.
    #[must_use]
    pub fn takeover_delay(&self) -> Option<Duration> {
        Some(self.absence.filter(|_| self.has_disk)?.limit)
    }
}

impl Views {
    /// Returns whether `node` is expected to reach the quorum disks.
    #[must_use]
    pub fn uses_disk(&self, node: &str) -> bool {
        self.nodes.get(node).is_none_or(|node| node.has_disk)
    }

    /// Returns the limit of new absence marks, or zero if no node should be marked. In a cluster
    /// that is shutting down, marks protect nothing and would only delay the next start.
    #[must_use]
    pub(crate) fn absence_limit(&self) -> Duration {
        let stays = |node: &Node| node.has_disk && node.incarnation.is_some() && !node.leaving;
        let is_running = !self.cluster.stopped && self.nodes.values().any(stays);
        if is_running {
            let seconds = self.cluster.promise_s.unwrap_or(PROMISE_DEFAULT_S);
            Duration::from_secs(seconds.into())
        } else {
            Duration::ZERO
        }
    }
}
