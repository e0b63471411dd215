//! The JSON inside [`Message::Question`] and [`Message::Reply`]. New queries use these two
//! messages. A node that does not recognize a question does not reply, and counts as unresponsive.

use super::peer_query::{Outcome, Purpose, Query};
use crate::base::client::Ask;
use crate::base::peer_query::PeerQueries;
use crate::base::{Context, peer_query};
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A query from one node's service to another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "question", rename_all = "kebab-case")]
pub(crate) enum Question {
    /// Requests the output of failed commands.
    Output { group: Option<String> },
    /// Requests the node's part of a support report.
    Report,
    /// Check the prerequisites of a group afresh.
    Recheck { group: String },
    /// Reload a group that runs on the node.
    Reload { group: String },
    /// Requests the results of those of the checks that run on the node, within this time.
    CheckResults {
        checks: Vec<ChangedCheck>,
        within: Duration,
    },
    /// Ask the devices of a new power method for their status.
    ProbePower { words: Vec<String> },
    /// Send a test event through alerts.
    TestAlerts { alert: Option<String>, by: String },
    /// A notification with the sender's ledger of announcements, as CBOR.
    Alarms { ledger: Vec<u8> },
    /// A notification with the announced conditions, as CBOR in Base64.
    Episodes { record: String },
    /// Asks whether anything on the node prevents destroying the cluster. If `stopped` is set, the
    /// node's groups must already have stopped.
    MayEnd { stopped: bool },
    /// Asks whether anything on the node prevents a change of the timing profile.
    Profile,
    /// Release the disk and forget the cluster.
    End { by: String },
    /// A notification with the groups that the sender knows to be down.
    Outages { snapshot: String },
    /// A notification with the faults that the sender has found on its host.
    NodeFaults {
        report: crate::base::node_faults::Report,
    },
}

/// A health check that a change has given to a running resource.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ChangedCheck {
    pub(crate) node: String,
    pub(crate) group: String,
    pub(crate) resource: String,
    /// The digest of the new settings, which tells their result from that of the old ones.
    pub(crate) digest: u32,
}

/// The destination of a reply.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplyTo {
    pub(crate) node: NodeNumber,
    pub(crate) ticket: u64,
}

impl ReplyTo {
    fn message(self, reply: &impl Serialize) -> Message {
        Message::Reply {
            ticket: self.ticket,
            reply: serde_json::to_vec(reply).unwrap_or_default(),
        }
    }
}

/// Replies by node name. They are not parsed yet, because they may be large.
pub(crate) struct Replies {
    pub(crate) by_node: BTreeMap<String, Vec<u8>>,
    /// The nodes that did not reply in time.
    pub(crate) unresponsive: Vec<String>,
}

impl PeerQueries {
    /// Sends a question to this node and to `others`.
    pub(crate) fn query_peers(
        &mut self,
        cx: &mut Context,
        ask: Ask,
        purpose: Purpose,
        others: &BTreeSet<NodeNumber>,
        question: &Question,
        timeout: Duration,
    ) {
        let is_read_only = matches!(
            question,
            Question::Output { .. }
                | Question::Report
                | Question::MayEnd { .. }
                | Question::Profile
        );
        let query = Query {
            purpose,
            nodes: others.iter().copied().chain([cx.me]).collect(),
            timeout,
            repeat_every: is_read_only.then(|| timeout / 4),
        };
        let question = serde_json::to_vec(question).unwrap_or_default();
        self.start(cx, ask, query, |ticket| Message::Question {
            ticket,
            question,
        });
    }

    pub(crate) fn reply_now(
        &mut self,
        cx: &mut Context,
        reply_to: ReplyTo,
        reply: &impl Serialize,
    ) {
        self.send_reply(cx, reply_to.node, reply_to.message(reply));
    }
}

/// Computes a reply on a new thread.
pub(crate) fn reply_later<T: Serialize>(
    cx: &Context,
    reply_to: ReplyTo,
    compute: impl FnOnce() -> T + Send + 'static,
) {
    peer_query::spawn_reply(cx, reply_to.node, move || reply_to.message(&compute()));
}

/// Returns the replies to a question by node name.
pub(crate) fn named_replies(cx: &Context, outcome: Outcome) -> Replies {
    let outcome = outcome.decode(|reply| {
        let Message::Reply { reply, .. } = reply.message else {
            return None;
        };
        Some(reply)
    });
    let name = |node| cx.name_of(node);
    let answers = outcome.answers.into_iter();
    Replies {
        by_node: answers.map(|(node, reply)| (name(node), reply)).collect(),
        unresponsive: outcome.unresponsive.into_iter().map(name).collect(),
    }
}
