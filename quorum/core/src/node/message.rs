//! What nodes tell each other on the channel that loses nothing while it lasts.

use super::state::NodeState;
use crate::database::{Asked, Refusal};
use crate::ids::{NodeNumber, Position, RequestId};
use crate::update::Parcel;
use crate::views::DiskPlace;
use crate::wire;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;

/// One message.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[non_exhaustive]
pub enum Message {
    /// Records and copies of the database.
    #[n(0)]
    Parcel(#[n(0)] Parcel),
    /// To the owner: what runs on the sender.
    #[n(1)]
    State(#[n(0)] NodeState),
    /// From the owner: what runs on each node.
    #[n(2)]
    States(#[n(0)] BTreeMap<NodeNumber, NodeState>),
    /// To the owner: somebody on the sender asks for a change.
    #[n(3)]
    Ask {
        /// By which the sender knows the answer.
        #[n(0)]
        ticket: u64,
        /// What is asked.
        #[n(1)]
        request: Request,
    },
    /// From the owner: the answer.
    #[n(4)]
    Answer {
        /// Of the [`Message::Ask`].
        #[n(0)]
        ticket: u64,
        /// It.
        #[n(1)]
        answer: Answer,
    },
    /// From the owner: from now on nobody answers with anything older than this change.
    #[n(5)]
    Everywhere {
        /// Of the [`Message::Ask`].
        #[n(0)]
        ticket: u64,
        /// The change.
        #[n(1)]
        position: Position,
    },
    /// From an owner that has just parked the disk: look for its mark.
    #[n(6)]
    HandedOver,
    /// From now on the sender can be heard: what it was told before may have stayed without an answer, and is told anew.
    #[n(7)]
    Greeting,
    /// The sender wants this node to look at itself: at its disk, its clock, its programs.
    #[n(8)]
    Look {
        /// By which the sender knows the answer.
        #[n(0)]
        ticket: u64,
    },
    /// What was found. Only drivers know what it says.
    #[n(9)]
    Looked {
        /// Of the [`Message::Look`].
        #[n(0)]
        ticket: u64,
        /// It.
        #[cbor(n(1), with = "minicbor::bytes")]
        look: Vec<u8>,
    },
    /// The sender wants to know what this node has of the resources that a change would make.
    #[n(10)]
    Have {
        /// By which the sender knows the answer.
        #[n(0)]
        ticket: u64,
        /// Services of systemd, by name.
        #[n(1)]
        units: Vec<String>,
        /// The others. Only drivers know what it says; an earlier version says nothing.
        #[cbor(n(2), with = "minicbor::bytes", default)]
        prospects: Vec<u8>,
    },
    /// What there is of them. Only drivers know what it says.
    #[n(11)]
    Has {
        /// Of the [`Message::Have`].
        #[n(0)]
        ticket: u64,
        /// It.
        #[cbor(n(1), with = "minicbor::bytes")]
        units: Vec<u8>,
        /// The same of the others.
        #[cbor(n(2), with = "minicbor::bytes", default)]
        prospects: Vec<u8>,
    },
    /// The sender wants to know whether this node sees a disk.
    #[n(12)]
    See {
        /// By which the sender knows the answer.
        #[n(0)]
        ticket: u64,
        /// It.
        #[n(1)]
        disk: DiskPlace,
    },
    /// Whether it does.
    #[n(13)]
    Seen {
        /// Of the [`Message::See`].
        #[n(0)]
        ticket: u64,
        /// Why not.
        #[n(1)]
        why: Option<String>,
    },
    /// The sender has a question for this node's service. Only drivers interpret it.
    #[n(30)]
    Question {
        /// By which the sender recognises the reply.
        #[n(0)]
        ticket: u64,
        /// The question.
        #[cbor(n(1), with = "minicbor::bytes")]
        question: Vec<u8>,
    },
    /// The reply to a question.
    #[n(31)]
    Reply {
        /// Of the [`Message::Question`].
        #[n(0)]
        ticket: u64,
        /// The reply.
        #[cbor(n(1), with = "minicbor::bytes")]
        reply: Vec<u8>,
    },
    /// The sender is about to give the quorum disks up, and to begin anew on another one.
    #[n(40)]
    GiveUp {
        /// By which the sender knows the answer.
        #[n(0)]
        ticket: u64,
        /// This node is to note durably that it owns nothing from now on. Else it is only asked whether it would.
        #[n(1)]
        binds: bool,
        /// The time of the last recovery in the sender's copy. Earlier programs send none.
        #[n(2)]
        recovered_ms: Option<u64>,
    },
    /// Whether it does.
    #[n(41)]
    GivenUp {
        /// Of the [`Message::GiveUp`].
        #[n(0)]
        ticket: u64,
        /// How far its copy of the database is.
        #[n(1)]
        copy: Position,
        /// Why it does not.
        #[n(2)]
        why: Option<String>,
    },
}

/// Somebody asks for a change.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Request {
    /// The same for each repetition.
    #[n(0)]
    pub id: RequestId,
    /// Who asks.
    #[n(1)]
    pub who: String,
    /// Why.
    #[n(2)]
    pub reason: String,
    /// What: [`crate::change::Change::to_bytes`].
    #[cbor(n(3), with = "minicbor::bytes")]
    pub change: Vec<u8>,
    /// Whoever asks also waits until the change is everywhere.
    #[n(4)]
    pub everywhere: bool,
}

impl Request {
    /// The id, bound to who asks for what.
    #[must_use]
    pub fn asked(&self) -> Asked {
        let mut content = crc32fast::Hasher::new();
        content.update(self.who.as_bytes());
        content.update(&[0]);
        content.update(&self.change);
        Asked {
            id: self.id,
            content: content.finalize(),
        }
    }
}

/// The answer to a request.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Answer {
    /// It was done.
    #[n(0)]
    Done {
        /// By this record.
        #[n(0)]
        position: Position,
        /// Something had to change.
        #[n(1)]
        changed: bool,
    },
    /// It was refused, for good.
    #[n(1)]
    Refused {
        /// The exit code of `qctl`, and why.
        #[n(0)]
        refusal: Refusal,
    },
    /// Its id is too old: it may have been done, and nobody can tell any more.
    #[n(2)]
    TooOld,
    /// Nobody knows yet: it is asked again with the same id.
    #[n(3)]
    Unknown {
        /// Why.
        #[n(0)]
        why: String,
    },
}

/// Why bytes are no message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotAMessage {
    /// No message is so long.
    #[error("a message has at most {} bytes", Message::BYTES_MAX)]
    TooLong,
    /// Another version of the protocol, or damage.
    #[error("it cannot be read: {0}")]
    Form(String),
}

impl Message {
    /// The longest message: a snapshot of the database, and what stands around it.
    pub const BYTES_MAX: usize = crate::database::Database::SNAPSHOT_BYTES_MAX + 1024;
    /// The version of its bytes.
    const VERSION: u8 = 1;

    /// As bytes: the version, then the message.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(512);
        bytes.push(Self::VERSION);
        wire::append(&mut bytes, self);
        bytes
    }

    /// The message in these bytes.
    ///
    /// # Errors
    /// [`NotAMessage`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, NotAMessage> {
        if bytes.len() > Self::BYTES_MAX {
            return Err(NotAMessage::TooLong);
        }
        let form = |why: String| NotAMessage::Form(why);
        match bytes.split_first() {
            Some((&Self::VERSION, rest)) => {
                minicbor::decode(rest).map_err(|why| form(why.to_string()))
            }
            Some((version, _)) => Err(form(format!("it has version {version}"))),
            None => Err(form("it is empty".into())),
        }
    }
}
