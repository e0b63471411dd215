//! The local replica, wrapped in the state machine for this node's current role.

use crate::Instant;
use crate::database::Key;
use crate::ids::NodeNumber;
use crate::update::{
    Claimed, DatabaseReplica, Ended, LeaseExpiries, Opened, Opening, Ordering, Output, Received,
    ReplicationMessage, SetAsideReplica,
};

/// The local replica in its current role.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum LocalReplica {
    /// Applying an owner's records.
    Follower(DatabaseReplica),
    /// This node holds the disk and is reading its log.
    Reading(DatabaseReplica),
    /// The log was read, but members may have records that it lacks.
    Claimed {
        claimed: Claimed,
        /// When to start the epoch even if some members have not replied.
        until: Instant,
    },
    /// The epoch's first record is being written.
    Opening(Opening),
    /// This node is ordering changes as the owner.
    Ordering(Ordering),
}

impl LocalReplica {
    pub(super) fn replica(&self) -> &DatabaseReplica {
        match self {
            Self::Follower(replica) | Self::Reading(replica) => replica,
            Self::Claimed { claimed, .. } => claimed.replica(),
            Self::Opening(opening) => opening.replica(),
            Self::Ordering(ordering) => ordering.replica(),
        }
    }

    pub(super) fn ordering(&mut self) -> Option<&mut Ordering> {
        if let Self::Ordering(ordering) = self {
            Some(ordering)
        } else {
            None
        }
    }

    /// Simulates memory corruption, for tests.
    pub(super) fn inject_corruption(&mut self, key: &Key, noticed: bool) {
        match self {
            Self::Follower(replica) | Self::Reading(replica) => {
                replica.inject_corruption(key, noticed);
            }
            Self::Ordering(ordering) => ordering.inject_corruption(key, noticed),
            Self::Claimed { .. } | Self::Opening(_) => {}
        }
    }

    /// Takes the replica and its role, leaving an empty follower as a placeholder.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self::Follower(DatabaseReplica::default()))
    }

    /// Reverts to the follower role when ownership ends. If the replica is corrupt, returns it and
    /// continues with an empty replica.
    pub(super) fn end_term(&mut self) -> Option<SetAsideReplica> {
        let (replica, aside) = match self.take() {
            Self::Follower(replica) | Self::Reading(replica) => (replica, None),
            Self::Claimed { claimed, .. } => (claimed.end(), None),
            Self::Opening(opening) => (opening.end(), None),
            Self::Ordering(ordering) => {
                let Ended { replica, aside, .. } = ordering.end();
                (replica, aside)
            }
        };
        *self = Self::Follower(replica);
        aside
    }

    pub(super) fn poll_output(&mut self) -> Option<Output> {
        match self {
            Self::Follower(_) | Self::Reading(_) => None,
            Self::Claimed { claimed, .. } => claimed.poll_output(),
            Self::Opening(opening) => opening.poll_output(),
            Self::Ordering(ordering) => ordering.poll_output(),
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self {
            Self::Follower(_) | Self::Reading(_) | Self::Opening(_) => None,
            Self::Claimed { until, .. } => Some(*until),
            Self::Ordering(ordering) => ordering.next_deadline(),
        }
    }

    /// Handles a replication message. Only a follower returns a non-empty result.
    pub(super) fn receive(
        &mut self,
        now: Instant,
        from: NodeNumber,
        message: ReplicationMessage,
    ) -> Result<Received, String> {
        match self {
            Self::Follower(replica) => replica.receive(message).map_err(|why| why.to_string()),
            // Ignore the message. This node owns the disk, so only reports from members matter, and
            // the members will resend their reports.
            Self::Reading(_) => Ok(Received::default()),
            Self::Claimed { claimed, .. } => {
                claimed.receive(from, &message);
                Ok(Received::default())
            }
            Self::Opening(opening) => {
                opening.receive(from, &message);
                Ok(Received::default())
            }
            Self::Ordering(ordering) => {
                ordering.receive(now, from, &message);
                Ok(Received::default())
            }
        }
    }

    /// Handles the loss of the connection to `node`.
    pub(super) fn on_disconnected(&mut self, node: NodeNumber) {
        match self {
            Self::Follower(_) | Self::Reading(_) => {}
            Self::Claimed { claimed, .. } => claimed.on_disconnected(node),
            Self::Opening(opening) => opening.on_disconnected(node),
            Self::Ordering(ordering) => ordering.on_disconnected(node),
        }
    }

    /// Records that the log is durable up to `upto`. Returns `true` if that starts the epoch.
    pub(super) fn on_durable(
        &mut self,
        now: Instant,
        upto: crate::ids::Position,
        book: &LeaseExpiries,
    ) -> bool {
        match self.take() {
            Self::Opening(opening) => match opening.on_log_durable(now, upto, book) {
                Opened::NotYet(opening) => *self = Self::Opening(opening),
                Opened::Ordering(ordering) => {
                    *self = Self::Ordering(ordering);
                    return true;
                }
            },
            Self::Ordering(mut ordering) => {
                ordering.on_log_durable(now, upto, book);
                *self = Self::Ordering(ordering);
            }
            // A closed log handle may still report its progress.
            other @ (Self::Follower(_) | Self::Reading(_) | Self::Claimed { .. }) => *self = other,
        }
        false
    }
}
