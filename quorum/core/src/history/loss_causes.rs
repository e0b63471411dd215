//! What a lost node had noticed, which it records when it is back.
//!
//! To its peers, a power cut, a pulled cable and a stall are the same silence.

use super::{Entry, Kind};
use crate::database::{Database, Key, Value};
use crate::views::key;

/// Number of causes that are kept for each node.
const CAUSES_MAX: usize = 16;

/// How long after the end of its outage a loss may be logged, in milliseconds.
const SLACK_MS: u64 = 2000;

/// What a node noticed while it had no lease. A later variant explains more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LossCause {
    /// Nothing but the silence of its peers.
    CutOff,
    /// None of its networks worked.
    NoLink,
    /// Its service did not get to run.
    Stalled,
    /// Its service has started since.
    Restarted,
    /// The machine has booted since.
    Rebooted,
}

impl LossCause {
    const ALL: [Self; 5] = [
        Self::CutOff,
        Self::NoLink,
        Self::Stalled,
        Self::Restarted,
        Self::Rebooted,
    ];

    /// Returns the name in requests and in the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::CutOff => "cut-off",
            Self::NoLink => "no-link",
            Self::Stalled => "stalled",
            Self::Restarted => "restarted",
            Self::Rebooted => "rebooted",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }

    /// Returns a clause about the node.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::CutOff => "it kept running, but was cut off",
            Self::NoLink => "it had no network link",
            Self::Stalled => "it had stalled",
            Self::Restarted => "it returned after a restart of its service",
            Self::Rebooted => "it returned after a reboot or a power cut",
        }
    }
}

/// Returns the cause of an outage that began with the loss of `node`.
pub(super) fn lost_text(node: &str) -> String {
    format!("node {node} was lost")
}

/// Returns the node of a [`lost_text`] in a stored cause, whose entry has no field for it.
fn lost_node_in(cause: &str) -> Option<&str> {
    let (before, _) = cause.split_once(" was lost")?;
    Some(before.rsplit_once("node ")?.1)
}

fn causes_key(node: &str) -> Key {
    key(&["nodes", node, "loss_causes"])
}

fn recorded(database: &Database, node: &str) -> Vec<(u64, LossCause)> {
    let list = database
        .get(causes_key(node).as_str())
        .and_then(Value::list);
    let parse = |text: &String| {
        let (at_ms, name) = text.split_once(' ')?;
        Some((at_ms.parse().ok()?, LossCause::named(name)?))
    };
    list.unwrap_or_default().iter().filter_map(parse).collect()
}

/// Returns the key and the value that record the cause of the loss at `at_ms`. The first cause
/// of a loss stays.
pub(crate) fn record(
    database: &Database,
    node: &str,
    at_ms: u64,
    cause: LossCause,
) -> (Key, Vec<String>) {
    let mut causes = recorded(database, node);
    if causes.iter().all(|(known, _)| *known != at_ms) {
        causes.push((at_ms, cause));
    }
    let kept = causes.iter().skip(causes.len().saturating_sub(CAUSES_MAX));
    let list = kept.map(|(at_ms, cause)| format!("{at_ms} {}", cause.name()));
    (causes_key(node), list.collect())
}

/// Returns the cause of an outage in words, with what its lost node has recorded since.
#[must_use]
pub fn explained_cause(database: &Database, entry: &Entry) -> String {
    // A loss that was logged before the outage began belongs to an earlier one.
    let period = entry.start_ms..=entry.end_ms().saturating_add(SLACK_MS);
    let node = entry
        .lost_node
        .as_deref()
        .or_else(|| lost_node_in(&entry.cause));
    let explained = node
        .filter(|_| entry.kind == Kind::NodeLost)
        .and_then(|node| {
            let mut causes = recorded(database, node).into_iter();
            let (_, cause) = causes.find(|(at_ms, _)| period.contains(at_ms))?;
            let lost = lost_text(node);
            Some(
                entry
                    .cause
                    .replacen(&lost, &format!("{lost} ({})", cause.text()), 1),
            )
        });
    explained.unwrap_or_else(|| entry.cause.clone())
}
