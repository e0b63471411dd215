//! The administration interface: HTTP/1 and JSON on a Unix socket, for `qctl` and other local
//! programs.
//!
//! ```text
//!   AdminClient::ask(…) ──socket──► AdminServer ──Ask{ who, path, reply }──► the node's thread
//!                       ◄── 200, JSON ───────────── reply.answer(…)
//!                       ◄── 4xx, { "error": … } ─── reply.fail(…)
//!                       ◄── a line for each event ─ reply.stream(…)
//! ```
//!
//! Invariants:
//! * the requester's identity comes from the kernel and never from the request, or over the network
//!   (`https`) from a token;
//! * every request ends, with a reply or at the client's timeout;
//! * requests, connections, streams and their lengths are bounded.

pub mod address;
mod blocking;
mod client;
mod dry_run;
mod typed;

pub use client::{AdminClient, AdminError, Lines, Reading};
pub use typed::{check_name, possible_name};

use quorum_core::Advice;
use quorum_core::coordination::Failure;
use quorum_core::database::{Refusal, RefusalKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Maximum size of a reply or a stream line. The largest is a database export.
const REPLY_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The header with the client's timeout, in milliseconds.
pub const WITHIN_HEADER: &str = "qctl-within-ms";

/// The response header with the position of the replica that served a read.
pub const POSITION_HEADER: &str = "qctl-position";

/// The header that marks a read from a possibly outdated replica. It is either `true` or absent.
pub const STALE_HEADER: &str = "qctl-stale";

/// The query parameter that makes a read linearizable.
pub const LATEST: &str = "latest";

/// Why a request failed, with the message and exit code of `qctl`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The exit code of `qctl`.
    pub code: u8,
    /// Whether anything was changed.
    pub outcome: Outcome,
    /// What happened.
    pub message: String,
    /// What to do next.
    pub next: String,
    /// The command lines that `message` and `next` advise, where the service knows them as such.
    /// They may be alternatives. A word in capitals is a placeholder.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<String>,
    /// Present if the request would be carried out with `"yes": true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consent: Option<Box<Consent>>,
}

/// What an operator has to accept before a request is carried out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Consent {
    /// What the request may cost, and what to check first.
    pub risk: String,
    /// The state to which the confirmation can be bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub premise: Option<Premise>,
}

/// The state in which a dangerous change was planned or refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Premise {
    /// The state, in words.
    pub state: String,
    /// The value for `if` with which the change is applied only in that state.
    pub token: String,
}

/// Whether anything was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// Nothing was changed.
    None,
    /// It is unknown whether anything was changed.
    Unknown,
    /// The requested change, or a part of it, was made.
    Done,
}

impl Problem {
    /// Creates a problem for a request that changed nothing.
    #[must_use]
    pub fn new(code: u8, message: impl Into<Advice>, next: impl Into<Advice>) -> Self {
        let (message, next) = (message.into(), next.into());
        let steps = message.steps.iter().chain(&next.steps);
        Self {
            code,
            outcome: Outcome::None,
            commands: steps.map(ToString::to_string).collect(),
            message: message.text,
            next: next.text,
            consent: None,
        }
    }

    /// Sets whether anything was changed.
    #[must_use]
    pub fn with_outcome(self, outcome: Outcome) -> Self {
        Self { outcome, ..self }
    }

    /// Marks the message as a risk that the operator can accept.
    #[must_use]
    pub fn needing_consent(self) -> Self {
        let consent = Consent {
            risk: self.message.clone(),
            premise: None,
        };
        let consent = Some(Box::new(consent));
        Self { consent, ..self }
    }
}

#[doc(hidden)]
impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Self {
        let (message, kind) = (refusal.to_string(), refusal.kind());
        let mut problem = Self::new(refusal.code, refusal.into_advice(), "");
        if kind == RefusalKind::NeedsConsent {
            problem = problem.needing_consent();
        }
        Self { message, ..problem }
    }
}

#[doc(hidden)]
impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        Self::new(failure.code, failure.message, failure.next)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The body of an error response.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Failed {
    /// Why the request failed.
    pub error: Problem,
}
