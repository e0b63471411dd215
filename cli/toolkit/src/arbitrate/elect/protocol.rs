//! The lines that the command and `qctl elect` exchange. Their doc comments are published as the
//! schemas `elect-request` and `elect-message`.

use quorum_arbiter::election::{Error, ErrorKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The longest request, which has room for two values whose every byte is escaped.
pub(super) const LINE_BYTES_MAX: usize = 1 << 20;

const ID_BYTES_MAX: usize = 256;

/// A number or text of the command's choice.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum Id {
    Number(u64),
    Text(String),
}

/// One line from the command of `qctl elect`.
#[derive(JsonSchema)]
pub(crate) struct Request {
    /// Repeated in every reply to this request. At most 256 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<Id>,
    #[serde(flatten)]
    pub(super) operation: Operation,
}

// A misspelt condition must not turn a write into an unconditional one. Serde checks for unknown
// fields only in variants with braces.
#[derive(Deserialize, JsonSchema)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Operation {
    /// Contend until this node leads. The reply is `elected`.
    Campaign {
        /// What `observe` shows while this node leads, such as its address. At most 256 bytes.
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<String>,
    },
    /// End a campaign that has not been won. The reply is `done`.
    Withdraw {},
    /// State that all work of the leader has stopped, to give up the lead or to confirm its loss.
    /// The reply is `done`.
    Resign {
        /// The term that `elected` has named.
        term: u64,
    },
    /// Reply to `ping`. It gets no reply.
    Pong {},
    /// Send `leader` now, and whenever the leader changes.
    Observe {},
    /// List the nodes that wait for the lead, on the leader. The reply is `candidates`.
    Candidates {},
    /// Read a key. The reply is `value`.
    Get {
        key: String,
        /// On a follower, wait until it has this revision.
        #[serde(skip_serializing_if = "Option::is_none")]
        min_revision: Option<u64>,
    },
    /// Read the keys with a prefix, in the order of their bytes. The reply is `entries`.
    List {
        /// The default is all keys.
        #[serde(skip_serializing_if = "Option::is_none")]
        prefix: Option<String>,
        /// Begin after this key, to continue a reply that has `more`.
        #[serde(skip_serializing_if = "Option::is_none")]
        after: Option<String>,
        /// On a follower, wait until it has this revision.
        #[serde(skip_serializing_if = "Option::is_none")]
        min_revision: Option<u64>,
    },
    /// Send `changed` with the keys that have a prefix, and again whenever they change.
    Watch {
        /// The default is all keys.
        #[serde(skip_serializing_if = "Option::is_none")]
        prefix: Option<String>,
    },
    /// Store a value, on the leader. The reply is `written` or `conflict`.
    Put {
        /// From 1 to 1,024 bytes.
        key: String,
        /// At most 65,536 bytes.
        value: String,
        /// Only if the key has this revision, or does not exist if that is 0.
        #[serde(skip_serializing_if = "Option::is_none")]
        if_revision: Option<u64>,
    },
    /// Remove a key, on the leader. The reply is `written` or `conflict`.
    Delete {
        key: String,
        /// Only if the key has this revision.
        #[serde(skip_serializing_if = "Option::is_none")]
        if_revision: Option<u64>,
    },
    /// Replace a value only if it is the expected one, on the leader. The reply is `written` or
    /// `conflict`.
    CompareAndSet {
        key: String,
        /// The value that the key must have, or null if it must not exist.
        #[serde(deserialize_with = "Option::deserialize")]
        expected: Option<String>,
        /// The new value, or null to remove the key.
        #[serde(deserialize_with = "Option::deserialize")]
        value: Option<String>,
    },
    /// Wait until this node has every write of a term that will ever take effect. That needs a
    /// later leader. The reply is `settled`.
    Settle { term: u64 },
    /// End a `watch`, an `observe`, a `settle`, or a read that waits for a revision. The reply is
    /// `done`, after which no message for the target follows.
    Cancel {
        /// The `id` of that request.
        target: Id,
    },
}

/// Why a line is no request, with its `id` if it has a valid one.
pub(super) struct Malformed {
    pub(super) id: Option<Id>,
    pub(super) why: String,
}

impl Request {
    pub(super) fn parse(line: &[u8]) -> Result<Self, Malformed> {
        let without_id = |why| Malformed { id: None, why };
        let mut fields: Map<String, Value> = serde_json::from_slice(line)
            .map_err(|error| without_id(format!("a request must be a JSON object: {error}")))?;
        let id = match fields.remove("id").map(Id::deserialize) {
            None => None,
            Some(Ok(id)) if !matches!(&id, Id::Text(text) if text.len() > ID_BYTES_MAX) => Some(id),
            Some(_) => {
                return Err(without_id(format!(
                    "`id` must be an unsigned integer, or a text of at most {ID_BYTES_MAX} bytes"
                )));
            }
        };
        match Operation::deserialize(Value::Object(fields)) {
            Ok(operation) => Ok(Self { id, operation }),
            Err(error) => Err(Malformed {
                id,
                why: format!("{error}; see `qctl schema elect-request`"),
            }),
        }
    }
}

/// Parses a request for the fuzz target, and returns the `id` that its reply would have.
///
/// # Errors
/// The reply would be an error, with this `id`.
pub fn echoed_id(line: &[u8]) -> Result<Value, Value> {
    let parsed = Request::parse(line);
    (parsed.map(|request| json!(request.id))).map_err(|malformed| json!(malformed.id))
}

/// One line to the command of `qctl elect`. Later versions may add fields.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Message {
    #[serde(flatten)]
    pub(super) event: Event,
    /// The `id` of the request that this replies to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<Id>,
}

#[derive(Serialize, JsonSchema)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(super) enum Event {
    /// This node leads, until the command sends `resign` or is killed.
    Elected {
        /// The fencing number, which is larger for each later leader.
        term: u64,
        /// The longest time from a loss until the command is killed, unless it sends `resign`.
        resign_within_ms: f64,
    },
    /// The lead has ended. Stop the leader's work at once, and then send `resign`.
    Lost {
        term: u64,
        /// A sentence for a log.
        reason: String,
    },
    /// The leader has sent nothing for a while. Send `pong` or any other request.
    Ping,
    /// The request is complete.
    Done,
    /// The leader, as far as this node knows. One that has died is named until it is replaced.
    Leader {
        /// Null if there is none.
        leader: Option<Leader>,
        /// How long ago this node last read the log to its end.
        age_ms: f64,
    },
    /// The other nodes that campaign. One that has died is listed for a minute more.
    Candidates { nodes: Vec<u8> },
    /// What a key holds.
    Value {
        #[serde(flatten)]
        found: Found,
        #[serde(flatten)]
        freshness: Freshness,
    },
    /// The keys with a prefix.
    Entries {
        entries: Vec<Found>,
        /// Whether further keys follow the last of these.
        more: bool,
        #[serde(flatten)]
        freshness: Freshness,
    },
    /// The watched keys that differ from what earlier messages have shown. Of several changes of a
    /// key in quick succession, only the last may appear.
    Changed {
        /// A key that was removed has the value null.
        entries: Vec<Found>,
        /// Whether further differences follow at once.
        more: bool,
        #[serde(flatten)]
        freshness: Freshness,
    },
    /// The change is on the disk.
    Written {
        /// The number of changes so far, including this one.
        revision: u64,
    },
    /// Nothing was written, because the key holds this instead of what was expected.
    Conflict {
        #[serde(flatten)]
        found: Found,
    },
    /// Every later read on this node shows the final outcome of the term's writes.
    Settled {
        /// A revision that includes all of them.
        as_of: u64,
    },
    /// The request has failed.
    Error {
        code: Code,
        /// A sentence for a log.
        message: String,
        /// With `unknown-outcome`, the term to settle.
        #[serde(skip_serializing_if = "Option::is_none")]
        term: Option<u64>,
    },
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Leader {
    pub(super) node: u8,
    /// Its fencing number.
    pub(super) term: u64,
    /// The value of its `campaign`.
    pub(super) value: String,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Found {
    pub(super) key: String,
    /// Null if the key does not exist.
    pub(super) value: Option<String>,
    /// The revision of the key's last change, or 0 if it does not exist.
    pub(super) revision: u64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Freshness {
    /// The revision of the state that was read.
    pub(super) as_of: u64,
    /// Whether the leader has read it, so that it has every acknowledged write.
    pub(super) linearizable: bool,
    /// How long ago this node last read the log to its end, or 0 for a linearizable read.
    pub(super) age_ms: f64,
}

/// What the command can conclude. Only after `unknown-outcome` may a write have taken effect.
#[derive(Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Code {
    /// The request is malformed, exceeds a limit, or is out of turn.
    Invalid,
    /// This node does not lead.
    NotLeader,
    /// The term ended during the write, which may still take effect.
    UnknownOutcome,
    /// The log has no room for the change.
    Full,
    /// Too many requests are waiting.
    Busy,
    /// The disk or its log cannot be read.
    Unavailable,
    /// The campaign was withdrawn, or `qctl` is stopping.
    Cancelled,
}

impl Event {
    pub(super) fn error(code: Code, message: impl Into<String>) -> Self {
        Self::Error {
            code,
            message: message.into(),
            term: None,
        }
    }
}

impl From<Error> for Event {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum is not exhaustive")]
    fn from(error: Error) -> Self {
        let code = match error.kind() {
            ErrorKind::InvalidInput => Code::Invalid,
            // Limits and conditions have their own replies, so only the log can have rejected it.
            ErrorKind::Rejected => Code::Full,
            ErrorKind::NotLeader => Code::NotLeader,
            ErrorKind::OutcomeUnknown => Code::UnknownOutcome,
            ErrorKind::Busy => Code::Busy,
            _ => Code::Unavailable,
        };
        let message = match error.for_command_line() {
            (cause, Some(advice)) => format!("{cause}; {advice}"),
            (cause, None) => cause,
        };
        Self::Error {
            code,
            message,
            term: error.in_doubt().map(|commit| commit.term),
        }
    }
}
