//! The messages that nodes exchange over their reliable connections.

use super::{Reports, StateVersion};
use crate::change::Verb;
use crate::database::{Refusal, RequestIdentity};
use crate::ids::{Incarnation, NodeNumber, Position, RequestId};
use crate::level::Level;
use crate::update::{Bytes, ReplicationMessage, Snapshot};
use crate::views::{Cluster, DiskPlace, is_password_name};
use crate::wire;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A message between nodes. The numbers 2 and 341 are retired.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Message {
    /// A replication message, with records or a snapshot of the database.
    #[n(0)]
    Replication(#[n(0)] ReplicationMessage),
    /// To the owner: a report from version 0.1.6, which uses another encoding until its replica has
    /// caught up. The content is skipped.
    #[n(1)]
    EarlyReport,
    /// To the owner: a change request from a client on the sender.
    #[n(3)]
    Ask {
        /// Matches the reply to this request.
        #[n(0)]
        ticket: u64,
        /// The change request.
        #[n(1)]
        request: Request,
    },
    /// From the owner: the reply to a change request.
    #[n(4)]
    Answer {
        /// The ticket of the [`Message::Ask`].
        #[n(0)]
        ticket: u64,
        /// The reply.
        #[n(1)]
        answer: Answer,
    },
    /// From the owner: no node will serve data older than this change any more.
    #[n(5)]
    Everywhere {
        /// The ticket of the [`Message::Ask`].
        #[n(0)]
        ticket: u64,
        /// The change's position.
        #[n(1)]
        position: Position,
    },
    /// Sent by an owner that has just handed over the disk. Prompts the recipient to read the
    /// hand-over marker.
    #[n(6)]
    HandedOver,
    /// The sender can now reach the recipient. The recipient should resend its earlier messages,
    /// which may have gone unanswered.
    #[n(7)]
    Greeting,
    /// Requests a self-check of the recipient's disk, clock and programs.
    #[n(8)]
    Look {
        /// Matches the reply to this request.
        #[n(0)]
        ticket: u64,
    },
    /// The result of a node's self-check. Opaque to the state machine.
    #[n(9)]
    Looked {
        /// The ticket of the [`Message::Look`].
        #[n(0)]
        ticket: u64,
        /// The encoded result.
        #[cbor(n(1), with = "minicbor::bytes")]
        look: Vec<u8>,
    },
    /// A preflight query about the resources that a change would create.
    #[n(10)]
    Have {
        /// Matches the reply to this request.
        #[n(0)]
        ticket: u64,
        /// The names of systemd units.
        #[n(1)]
        units: Vec<String>,
        /// The other resources to check. Opaque to the state machine. Older versions leave this
        /// field empty.
        #[cbor(n(2), with = "minicbor::bytes", default)]
        prospects: Vec<u8>,
    },
    /// The reply to a preflight query. Opaque to the state machine.
    #[n(11)]
    Has {
        /// The ticket of the [`Message::Have`].
        #[n(0)]
        ticket: u64,
        /// The encoded results for the systemd units.
        #[cbor(n(1), with = "minicbor::bytes")]
        units: Vec<u8>,
        /// The encoded results for the other resources.
        #[cbor(n(2), with = "minicbor::bytes", default)]
        prospects: Vec<u8>,
    },
    /// Asks whether the recipient can see a disk.
    #[n(12)]
    See {
        /// Matches the reply to this request.
        #[n(0)]
        ticket: u64,
        /// The disk to find.
        #[n(1)]
        disk: DiskPlace,
    },
    /// Reports whether the sender can see the disk.
    #[n(13)]
    Seen {
        /// The ticket of the [`Message::See`].
        #[n(0)]
        ticket: u64,
        /// Why the disk is not visible, or `None` if it is.
        #[n(1)]
        why: Option<String>,
    },
    /// A query for the recipient's service. Opaque to the state machine.
    #[n(30)]
    Question {
        /// Matches the reply to this query.
        #[n(0)]
        ticket: u64,
        /// The encoded query.
        #[cbor(n(1), with = "minicbor::bytes")]
        question: Vec<u8>,
    },
    /// The reply to a peer query.
    #[n(31)]
    Reply {
        /// The ticket of the [`Message::Question`].
        #[n(0)]
        ticket: u64,
        /// The reply.
        #[cbor(n(1), with = "minicbor::bytes")]
        reply: Vec<u8>,
    },
    /// The sender is about to abandon the quorum disks and start over on another one.
    #[n(40)]
    GiveUp {
        /// Matches the reply to this request.
        #[n(0)]
        ticket: u64,
        /// Whether the recipient must durably record that it will no longer own the disks.
        /// Otherwise this is a dry run.
        #[n(1)]
        binds: bool,
        /// The time of the last recovery in the sender's replica. Older versions send `None`.
        #[n(2)]
        recovered_ms: Option<u64>,
    },
    /// Reports whether the sender agrees to abandon the disks.
    #[n(41)]
    GivenUp {
        /// The ticket of the [`Message::GiveUp`].
        #[n(0)]
        ticket: u64,
        /// The position of the sender's replica.
        #[n(1)]
        replica: Position,
        /// Why the sender refuses, or `None` if it agrees.
        #[n(2)]
        why: Option<String>,
    },
    /// Like [`Message::EarlyReport`], for a delta.
    #[n(340)]
    EarlyDelta,
    /// From the owner: requests the recipient's complete state.
    #[n(342)]
    WantState,
    /// To the owner: lists the states that the sender has, and requests the others.
    #[n(343)]
    WantStates(#[n(0)] BTreeMap<NodeNumber, StateVersion>),
    /// The runtime state of nodes.
    #[n(344)]
    Reports(#[n(0)] Reports),
    /// To the owner: requests the time for a [`Message::AskConfirmed`].
    #[n(350)]
    WantClock {
        /// The ticket of the change request.
        #[n(0)]
        ticket: u64,
    },
    /// From the owner: a reading of its monotonic clock.
    #[n(351)]
    Clock {
        /// The ticket of the [`Message::WantClock`].
        #[n(0)]
        ticket: u64,
        /// The sender's incarnation.
        #[n(1)]
        incarnation: Incarnation,
        /// The time in milliseconds, which means something only to that incarnation.
        #[n(2)]
        clock_ms: u64,
    },
    /// Replaces [`Message::Ask`] for a change that needs a confirmation.
    #[n(352)]
    AskConfirmed {
        /// Matches the reply to this request.
        #[n(0)]
        ticket: u64,
        /// The change request.
        #[n(1)]
        request: Request,
        /// The encoded state and time for which the change was confirmed.
        #[cbor(n(2), with = "minicbor::bytes")]
        consent: Vec<u8>,
    },
    /// The sender's stage in a change of the timing profile, which needs protocol level 6.
    #[n(360)]
    Profile {
        /// The encoded announcement.
        #[cbor(n(0), with = "minicbor::bytes")]
        note: Vec<u8>,
    },
}

/// A change request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Request {
    /// The request id, which is the same for each retry.
    #[n(0)]
    pub id: RequestId,
    /// The requester.
    #[n(1)]
    pub who: String,
    /// The reason for the change.
    #[n(2)]
    pub reason: String,
    /// The change, encoded by [`crate::change::Change::to_bytes`].
    #[cbor(n(3), with = "minicbor::bytes")]
    pub change: Vec<u8>,
    /// Whether the requester also waits until the change is applied on every node.
    #[n(4)]
    pub everywhere: bool,
}

impl Request {
    /// Returns what the log records of the request: its id, and a checksum of the requester and the
    /// change. There is none where the quorum disks could use it to guess an encrypted value.
    #[must_use]
    pub(crate) fn identity(&self, cluster: &Cluster, verb: Option<&Verb>) -> RequestIdentity {
        // Every verb spells out the names of the settings that it changes.
        let may_be_private = matches!(verb, Some(Verb::RecordFiles { .. }))
            || is_password_name(&String::from_utf8_lossy(&self.change));
        if may_be_private && cluster.has_level(Level::SEVEN) {
            let (id, content) = (self.id, RequestIdentity::UNCHECKED);
            return RequestIdentity { id, content };
        }
        let mut content = crc32fast::Hasher::new();
        content.update(self.who.as_bytes());
        content.update(&[0]);
        content.update(&self.change);
        RequestIdentity {
            id: self.id,
            content: content.finalize(),
        }
    }
}

/// The reply to a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Answer {
    /// The request succeeded.
    #[n(0)]
    Done {
        /// The position of the request's record.
        #[n(0)]
        position: Position,
        /// Whether the request changed anything.
        #[n(1)]
        changed: bool,
    },
    /// The request was refused permanently.
    #[n(1)]
    Refused {
        /// The exit code for `qctl`, and the reason.
        #[n(0)]
        refusal: Refusal,
    },
    /// The id is too old to determine whether the request was applied.
    #[n(2)]
    TooOld,
    /// The outcome is not known yet, and the request is retried with the same id.
    #[n(3)]
    Unknown {
        /// The reason.
        #[n(0)]
        why: String,
    },
}

/// An error from decoding a message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeMessageError {
    /// The input exceeds the maximum message size.
    #[error("the message is larger than {} bytes", Message::BYTES_MAX)]
    TooLong,
    /// The input is corrupt or has another protocol version.
    #[error("cannot parse the data: {0}")]
    Form(String),
}

impl Message {
    /// Maximum encoded size in bytes: a database snapshot plus framing.
    pub const BYTES_MAX: usize = crate::database::Database::SNAPSHOT_BYTES_MAX + 1024;
    /// The version of the encoding.
    const VERSION: u8 = 1;

    /// Encodes the message, prefixed with the version.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(512);
        bytes.push(Self::VERSION);
        wire::append(&mut bytes, self);
        bytes
    }

    /// Like [`Self::to_bytes`], but does not copy the database of a snapshot. That is returned as a
    /// second part, which follows the first on the wire.
    #[must_use]
    pub fn to_parts(&self) -> (Vec<u8>, Option<Arc<Vec<u8>>>) {
        let Self::Replication(ReplicationMessage::Snapshot(Snapshot { number, database })) = self
        else {
            return (self.to_bytes(), None);
        };
        let empty = Snapshot {
            number: *number,
            database: Bytes(Arc::default()),
        };
        let mut head = Self::Replication(ReplicationMessage::Snapshot(empty)).to_bytes();
        // The last byte is the header of the empty database.
        head.pop();
        wire::append_bytes_header(&mut head, database.0.len());
        (head, Some(Arc::clone(&database.0)))
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// [`DecodeMessageError`] if the input is too long or malformed.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeMessageError> {
        if bytes.len() > Self::BYTES_MAX {
            return Err(DecodeMessageError::TooLong);
        }
        let form = |why: String| DecodeMessageError::Form(why);
        match bytes.split_first() {
            Some((&Self::VERSION, rest)) => {
                minicbor::decode(rest).map_err(|why| form(why.to_string()))
            }
            Some((version, _)) => Err(form(format!("unsupported version {version}"))),
            None => Err(form("the message is empty".into())),
        }
    }
}
