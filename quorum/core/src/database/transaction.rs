//! A database transaction, as stored in the log and applied by every node.

use super::{Key, Refusal, Value};
use crate::ids::{ClusterId, Epoch, NodeNumber, Position, RequestId};
use minicbor::{Decode, Encode};

/// A change with its requester, reason and effects.
///
/// Applying a transaction involves no validation and no clock. The owner that wrote it made all
/// decisions.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Transaction {
    /// The cluster that the transaction belongs to.
    #[n(0)]
    pub cluster: ClusterId,
    /// The transaction's position.
    #[n(1)]
    pub position: Position,
    /// The previous transaction's position. A replica must be at that position to accept this
    /// transaction.
    #[n(2)]
    pub previous: Position,
    /// The owner's wall clock, in milliseconds since 1970. Used for display and to measure
    /// intervals on the scale of hours, never for ordering.
    #[n(3)]
    pub at_ms: u64,
    /// The node that wrote the transaction.
    #[n(4)]
    pub owner: NodeNumber,
    /// The requester: a user such as `anna@b`, or a part of the cluster such as `failover`.
    #[n(5)]
    pub who: String,
    /// A human-readable reason.
    #[n(6)]
    pub reason: String,
    /// The originating request, or `None` for the cluster's automatic actions.
    #[n(7)]
    pub request: Option<RequestIdentity>,
    /// The transaction's payload.
    #[n(8)]
    pub what: TransactionPayload,
}

/// The request behind a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct RequestIdentity {
    /// The request id, used to detect retries.
    #[n(0)]
    pub id: RequestId,
    /// A checksum of the request and its sender. Reusing an id with different content is an error,
    /// not a retry.
    #[n(1)]
    pub content: u32,
}

impl RequestIdentity {
    /// The `content` that matches any request with the same id.
    pub const UNCHECKED: u32 = 0;
}

/// The payload of a transaction.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum TransactionPayload {
    /// Applies these effects in order. An empty list records that nothing had to change.
    #[n(0)]
    Change(#[n(0)] Vec<Effect>),
    /// Refuses a request permanently. A retry gets the same reply.
    #[n(1)]
    Refusal(#[n(0)] Refusal),
    /// An owner begins its epoch.
    #[n(2)]
    Epoch {
        /// Random bits that distinguish two epochs with the same number.
        #[n(0)]
        mark: u64,
        /// The effects applied at the start of the epoch.
        #[n(1)]
        effects: Vec<Effect>,
    },
}

/// One effect of a transaction.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Effect {
    /// Sets a key to a value.
    #[n(0)]
    Set(#[n(0)] Key, #[n(1)] Value),
    /// Deletes a key and all keys below it.
    #[n(1)]
    Delete(#[n(0)] Key),
}

impl Effect {
    /// Returns whether the effect changes anything other than application keys and the history.
    #[must_use]
    pub fn concerns_cluster(&self) -> bool {
        let (Self::Set(key, _) | Self::Delete(key)) = self;
        !Key::is_application_change(key.as_str()) && !self.concerns_history()
    }

    /// Returns whether the effect changes the history of outages.
    #[must_use]
    pub fn concerns_history(&self) -> bool {
        let (Self::Set(key, _) | Self::Delete(key)) = self;
        key.is_history()
    }
}

impl Transaction {
    /// Maximum encoded size of a transaction in bytes, so that it fits into one log record.
    pub const BYTES_MAX: usize = 256 * 1024;

    /// Returns a cluster's first transaction, written by node 1 without a time or a reason.
    #[must_use]
    pub const fn first(cluster: ClusterId, epoch: Epoch, mark: u64, effects: Vec<Effect>) -> Self {
        Self {
            cluster,
            position: Position { epoch, place: 1 },
            previous: Position::START,
            at_ms: 0,
            owner: NodeNumber(1),
            who: String::new(),
            reason: String::new(),
            request: None,
            what: TransactionPayload::Epoch { mark, effects },
        }
    }

    /// Returns the transaction's effects.
    #[must_use]
    pub fn effects(&self) -> &[Effect] {
        match &self.what {
            TransactionPayload::Change(effects) | TransactionPayload::Epoch { effects, .. } => {
                effects
            }
            TransactionPayload::Refusal(_) => &[],
        }
    }

    /// Returns whether the transaction changes anything other than application keys and the
    /// history. If not, the views of nodes and groups are unaffected.
    #[must_use]
    pub fn concerns_cluster(&self) -> bool {
        self.effects().iter().any(Effect::concerns_cluster)
    }
}
