//! The outputs of the owner's state machine, and its replies to requests.

use super::contradiction::Contradiction;
use super::message::{Bytes, ReplicaMismatch, ReplicationMessage};
use super::record::Record;
use super::replica::SetAsideReplica;
use crate::database::{Refusal, Standing};
use crate::ids::{NodeNumber, Position};

/// An action for the node. Outputs are carried out in sequence.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Output {
    /// Append this record to the log, after the previous one. If the log has no room for it, append
    /// nothing until the same record is resubmitted.
    Append(Record),
    /// Store a checkpoint in place of all records up to `upto`.
    Checkpoint {
        /// The last record that the checkpoint covers.
        upto: Position,
        /// The encoded database.
        database: Bytes,
    },
    /// Send a replication message.
    Send {
        /// The recipients.
        to: Vec<NodeNumber>,
        /// The message.
        message: ReplicationMessage,
    },
    /// Reply to a caller.
    Answer {
        /// The caller that made the request.
        caller: Caller,
        /// The reply.
        reply: Reply,
    },
    /// Notify a caller that its change is visible everywhere: no node will serve an older state any
    /// more.
    Everywhere {
        /// The caller that made the request.
        caller: Caller,
        /// The position of the change.
        position: Position,
    },
    /// Run a reservation check that starts now or later, and report when it succeeds.
    Prove,
    /// Replay the log as a new owner would, and report the result. Writes may continue meanwhile.
    Replay,
    /// Report a finding to the operator.
    Found(Found),
    /// Keep the file of this node's replica under a new name, because the replica is set aside.
    SetAside(Box<SetAsideReplica>),
    /// Close the log and stop this state machine. Then take the disk again, or leave it to other
    /// nodes.
    End(End),
}

/// A finding that the operator must know about.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Found {
    /// The disk lost acknowledged writes, and the owner has restored them to the log.
    Restored {
        /// The first restored record.
        first: Position,
        /// The last restored record.
        last: Position,
    },
    /// The disk's state was older than the newest replica, so the cluster continues from that
    /// replica.
    WasOlder {
        /// The position of the log.
        log: Position,
        /// The position of the replica.
        replica: Position,
    },
    /// A node's replica and the log contradict each other, and neither was chosen.
    Contradicts(Contradiction),
    /// A node's replica does not match the log, and was set aside on that node.
    Unlike {
        /// The affected node.
        node: NodeNumber,
        /// The position of the replica.
        standing: Standing,
        /// The kind of mismatch.
        why: ReplicaMismatch,
    },
}

/// Why the owner's state machine must stop.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum End {
    /// The owner's replica was corrupted by a memory fault or a bug. The log is authoritative.
    #[error("this node's copy of the database does not match the log")]
    ReplicaIsWrong,
    /// A record did not fit into the log even directly after a checkpoint.
    #[error("the log is too small for the record")]
    LogIsTooSmall,
}

/// Identifies a requester by a number that the node has assigned.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Caller(pub u64);

/// The reply to a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Reply {
    /// The request succeeded. Every retry gets the same reply.
    Done {
        /// The position of the change's record.
        position: Position,
        /// Whether anything had to change.
        changed: bool,
    },
    /// The request was refused. Every retry gets the same reply.
    Refused {
        /// The position of the refusal's record.
        position: Position,
        /// The reason.
        refusal: Refusal,
    },
    /// The request is invalid. Nothing was changed or logged.
    Wrong(InvalidRequestReason),
    /// The request's id is older than the cached replies, or belongs to another history. Whether
    /// the request took effect can no longer be determined, so check the state and submit a new
    /// request.
    TooOld,
    /// The outcome is unknown. Retry with the same id.
    Unknown(Unknown),
}

/// Why a request is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum InvalidRequestReason {
    /// The change does not fit into a record.
    #[error(
        "the change exceeds {} bytes; split it into smaller changes",
        crate::database::Transaction::BYTES_MAX
    )]
    TooLong,
    /// The requester's name or the reason is too long.
    #[error(
        "the requester's name is limited to {} bytes and the reason to {} bytes",
        super::Ask::WHO_BYTES_MAX,
        super::Ask::REASON_BYTES_MAX
    )]
    TooWordy,
    /// The id was already used for another request.
    #[error("this request id belongs to another request")]
    OtherQuestion,
}

/// Why a request's outcome is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum Unknown {
    /// Earlier owners may not have stopped yet.
    #[error("the new owner is not accepting requests yet")]
    NotYet,
    /// The requester has seen a later state than this owner, so another node may hold the disk by
    /// now.
    #[error("the requester has seen a newer state than this owner has")]
    Behind,
    /// The log cannot keep up.
    #[error("too many requests are waiting for the disk")]
    Busy,
}
