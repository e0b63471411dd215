//! The messages between a benchmark and its agent. Each is one line of JSON, and an empty line to
//! the agent is a heartbeat.

use crate::arbitrate::record::Record;
use crate::bench::conditions::Conditions;
use crate::bench::node::{Action, ContenderOptions};
use crate::common::exit::FailureDocument;
use crate::disk::session::Session;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

/// The prefix of the agent's lines, because a login shell may print its own. Increment its version
/// whenever the messages change.
pub(super) const PREFIX: &str = "qctl-bench/1 ";

/// How long the agent continues without a request or a heartbeat.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(15);

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Finds the disk, and sends only reads to it. Comes first, and returns [`Opened`].
    Open(Open),
    /// Returns whether the disk has this key, or for `None` another nexus's SPC-2 reservation.
    Sees(Option<u64>),
    /// Runs the admission test. From then on, the agent cleans the disk when it ends.
    Admit(ContenderOptions),
    /// Returns [`Performed`].
    Perform(Action),
    /// Returns how the contender has ended.
    Reap,
    /// Returns the host's worst timer delay since the previous such request.
    TakeWorstDelay,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Open {
    /// The disk's name on the agent's host, or `None` to find it by its WWID.
    pub(super) name: Option<String>,
    pub(super) wwid: String,
    /// The initiator name to use if that host has none.
    pub(super) initiator: Option<String>,
    /// The path of the CHAP file to use if that host has none.
    pub(super) chap_file: Option<PathBuf>,
    pub(super) options: ContenderOptions,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Opened {
    pub(super) conditions: Conditions,
    pub(super) nexuses: Vec<String>,
    pub(super) refusals: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Performed {
    /// The time just before the action, on the agent's clock.
    pub(super) at_ns: u64,
}

pub(super) type Response = Result<Value, FailureDocument>;

#[derive(Serialize, Deserialize)]
pub(super) enum FromAgent {
    Response(Response),
    Event(Box<Record>),
    /// The contender with this incarnation number has exited.
    Exited(u32),
}

/// Returns the known nexuses of a session's paths.
pub(super) fn nexuses_of(session: &Session) -> Vec<String> {
    let paths = session.disk.paths.iter();
    let nexuses = paths.filter_map(|path| path.nexus.as_ref());
    nexuses.map(ToString::to_string).collect()
}
