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

mod address;
mod client;
mod dry_run;
#[cfg(feature = "cluster")]
mod https;
#[cfg(feature = "cluster")]
mod incoming;
#[cfg(feature = "cluster")]
mod intake;
#[cfg(feature = "cluster")]
mod reply;
#[cfg(feature = "cluster")]
mod response;
#[cfg(feature = "cluster")]
mod server;
mod typed;

pub use client::{AdminClient, AdminError, Lines, Reading};
#[cfg(feature = "cluster")]
pub(super) use https::{HttpsServer, Listen, Policy, Token};
#[cfg(feature = "cluster")]
pub use https::{new_token, token_hash};
#[cfg(feature = "cluster")]
pub use incoming::{Ask, Verb, Who};
#[cfg(feature = "cluster")]
pub use reply::{Envelope, Gone, LineWriter, Reply};
#[cfg(feature = "cluster")]
pub use server::{AdminServer, AdminSettings, AdminStartError};
pub use typed::{check_name, possible_name};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
#[cfg(feature = "cluster")]
use std::time::Duration;

/// Maximum size of a request. The largest is a database import.
#[cfg(feature = "cluster")]
const REQUEST_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Maximum size of a reply or a stream line. The largest is a database export.
const REPLY_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The timeout for a client that specifies none.
#[cfg(feature = "cluster")]
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest timeout. A client can repeat the request to wait longer.
#[cfg(feature = "cluster")]
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// The header with the client's timeout, in milliseconds.
pub(super) const WITHIN_HEADER: &str = "qctl-within-ms";

/// The response header with the position of the replica that served a read.
pub(super) const POSITION_HEADER: &str = "qctl-position";

/// The header that is `true` if that replica may be out of date, and absent otherwise.
pub(super) const STALE_HEADER: &str = "qctl-stale";

/// The query parameter that makes a read linearizable.
pub(super) const LATEST: &str = "latest";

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
    pub fn new(code: u8, message: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            code,
            outcome: Outcome::None,
            message: message.into(),
            next: next.into(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The body of an error response.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct Failed {
    error: Problem,
}
