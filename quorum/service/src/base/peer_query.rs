//! Asks several nodes a question on behalf of a client, and collects their replies.
//!
//! ```text
//!   request ─► message with a ticket to each node ─► work on a thread ─► replies ─► response
//! ```
//!
//! This node gets the same message as the others. For some kinds of query, released versions use a
//! dedicated pair of messages. Each kind's module therefore encodes its own question and decodes
//! the replies.

use crate::base::changes::Goal;
use crate::base::client::Ask;
use crate::base::question::ChangedCheck;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, Event, clock};
use quorum_api::documents::Changed;
use quorum_api::requests::SetProfile;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use quorum_core::times::Profile;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The usual interval at which an unanswered question is repeated. A question or its reply can be
/// lost while a connection is being established, such as just after a node has joined.
pub(crate) const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// What the replies to a query are for.
pub(crate) enum Purpose {
    ClusterCheck,
    /// A preflight check for a change. This node submits the change if the replies allow it.
    Preflight(Box<Verb>, Option<Goal>),
    /// A fresh check of the nodes to which a move or a start may take a group.
    Recheck(Box<Verb>, Option<Goal>),
    /// A trial of the power method that a change adds to the named node.
    PowerPreflight(String, Box<Verb>),
    /// The first results of the health checks that a change has set. Its reply waits for them.
    CheckResults(Box<Changed>, Vec<ChangedCheck>),
    DiskVisibility,
    GiveUpDisks,
    Output,
    /// A change to this profile.
    Profile(Profile, SetProfile),
    /// A reload of the named group.
    Reload(String),
    Report,
    TestAlerts,
    Destroy,
}

/// Which nodes to ask, and for how long.
pub(crate) struct Query {
    pub(crate) purpose: Purpose,
    /// The nodes that have not replied yet, possibly including this node.
    pub(crate) nodes: BTreeSet<NodeNumber>,
    pub(crate) timeout: Duration,
    /// The retry interval. `None` if the question has side effects, because the receiver cannot
    /// detect duplicates.
    pub(crate) repeat_every: Option<Duration>,
}

/// One node's reply.
pub(crate) struct Reply {
    pub(crate) message: Message,
    /// This node's wall clock when the reply arrived.
    pub(crate) received_ms: u64,
}

/// The replies to a finished query.
pub(crate) struct Outcome<T = Reply> {
    pub(crate) answers: BTreeMap<NodeNumber, T>,
    /// The nodes that did not reply in time.
    pub(crate) unresponsive: BTreeSet<NodeNumber>,
}

impl Outcome {
    /// Decodes each reply. A node whose reply is invalid counts as unresponsive.
    pub(crate) fn decode<T>(self, decode: impl Fn(Reply) -> Option<T>) -> Outcome<T> {
        let (mut answers, mut unresponsive) = (BTreeMap::new(), self.unresponsive);
        for (node, reply) in self.answers {
            if let Some(answer) = decode(reply) {
                answers.insert(node, answer);
            } else {
                unresponsive.insert(node);
            }
        }
        Outcome {
            answers,
            unresponsive,
        }
    }
}

struct OpenQuery {
    ask: Ask,
    query: Query,
    question: Message,
    sent_at: Instant,
    deadline: Instant,
    replies: BTreeMap<NodeNumber, Reply>,
}

impl OpenQuery {
    /// Returns the other nodes to which the question goes now.
    fn recipients(&self, cx: &Context) -> Vec<NodeNumber> {
        let mut nodes = self.query.nodes.clone();
        nodes.remove(&cx.me);
        // A cluster check waits for a node to become a member before asking it.
        if matches!(self.query.purpose, Purpose::ClusterCheck) {
            nodes = &nodes & &cx.members();
        }
        nodes.into_iter().collect()
    }
}

/// The queries that are waiting for replies.
pub(crate) struct PeerQueries {
    last_ticket: u64,
    open: Vec<OpenQuery>,
    /// Questions to this node that have not been delivered yet.
    own_questions: Vec<Message>,
    finished: Vec<(Ask, Purpose, Outcome)>,
}

impl PeerQueries {
    /// Starts the tickets at a random number, because a peer may still reply to a question of the
    /// previous service.
    pub(crate) fn new() -> std::io::Result<Self> {
        Ok(Self {
            // The highest tickets are reserved.
            last_ticket: u64::from_be_bytes(quorum_net::random::bytes()?) / 2,
            open: Vec::new(),
            own_questions: Vec::new(),
            finished: Vec::new(),
        })
    }

    pub(crate) fn take_own_questions(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.own_questions)
    }

    /// Records a node's first reply to an open query, and ignores any other reply.
    pub(crate) fn on_reply(&mut self, from: NodeNumber, message: Message) {
        let mut open = self.open.iter_mut();
        if let Some(one) = open.find(|one| is_reply_to(&one.question, &message))
            && one.query.nodes.remove(&from)
        {
            let received_ms = clock().clock.wall_ms;
            one.replies.insert(
                from,
                Reply {
                    message,
                    received_ms,
                },
            );
        }
    }

    /// Sends the question that `encode` builds from a new ticket.
    pub(crate) fn start(
        &mut self,
        cx: &mut Context,
        ask: Ask,
        query: Query,
        encode: impl FnOnce(u64) -> Message,
    ) {
        self.last_ticket += 1;
        let sent_at = now();
        let one = OpenQuery {
            question: encode(self.last_ticket),
            deadline: ask.until.min(sent_at + query.timeout),
            replies: BTreeMap::new(),
            sent_at,
            ask,
            query,
        };
        cx.send_or_queue(&one.recipients(cx), &one.question);
        if one.query.nodes.contains(&cx.me) {
            self.own_questions.push(one.question.clone());
        }
        self.open.push(one);
    }

    /// Sends this node's reply to the node that asked.
    pub(crate) fn send_reply(&mut self, cx: &mut Context, to: NodeNumber, reply: Message) {
        if to == cx.me {
            self.on_reply(to, reply);
        } else {
            cx.send_or_queue(&[to], &reply);
        }
    }

    /// Returns the queries that have all their replies or have timed out.
    pub(crate) fn take_finished(&mut self) -> Vec<(Ask, Purpose, Outcome)> {
        std::mem::take(&mut self.finished)
    }
}

impl Part for PeerQueries {
    type Uses<'a> = ();

    /// Repeats the questions that are due, and sets the finished queries aside.
    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let at = now();
        for one in &mut self.open {
            // Stop waiting for nodes that have gone offline. They will look for the disk when they
            // return.
            if matches!(one.query.purpose, Purpose::DiskVisibility) {
                let members = cx.members();
                let is_online = |node: &NodeNumber| *node == cx.me || members.contains(node);
                one.query.nodes.retain(is_online);
            }
            if let Some(interval) = one.query.repeat_every
                && at >= one.sent_at + interval
                && at < one.deadline
            {
                one.sent_at = at;
                cx.send(&one.recipients(cx), &one.question);
            }
        }
        let is_finished = |one: &mut OpenQuery| one.query.nodes.is_empty() || at >= one.deadline;
        let finish = |one: OpenQuery| {
            let outcome = Outcome {
                answers: one.replies,
                unresponsive: one.query.nodes,
            };
            (one.ask, one.query.purpose, outcome)
        };
        self.finished
            .extend(self.open.extract_if(.., is_finished).map(finish));
        for one in &self.open {
            let repetition = one.query.repeat_every.map(|pause| one.sent_at + pause);
            wait.until(repetition.into_iter().chain([one.deadline]));
            wait.on(Topics::PEERS);
        }
    }
}

/// Computes this node's reply on a new thread, and sends it to the node that asked.
pub(crate) fn spawn_reply(
    cx: &Context,
    to: NodeNumber,
    compute: impl FnOnce() -> Message + Send + 'static,
) {
    let inbox = cx.inbox_tx.clone();
    let work = move || {
        // If the service has exited, the reply is not needed.
        let _ended = inbox.send(Event::PeerReply(to, Box::new(compute())));
    };
    // If the thread cannot be spawned, this node counts as unresponsive.
    let _spawned = std::thread::Builder::new().name("reply".into()).spawn(work);
}

const fn is_reply_to(question: &Message, reply: &Message) -> bool {
    match (question, reply) {
        (Message::Question { ticket: sent, .. }, Message::Reply { ticket, .. })
        | (Message::Look { ticket: sent, .. }, Message::Looked { ticket, .. })
        | (Message::Have { ticket: sent, .. }, Message::Has { ticket, .. })
        | (Message::See { ticket: sent, .. }, Message::Seen { ticket, .. })
        | (Message::GiveUp { ticket: sent, .. }, Message::GivenUp { ticket, .. }) => {
            *sent == *ticket
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::{Message, NodeNumber, Outcome, Reply, is_reply_to};

    #[test]
    fn reply_must_have_the_ticket_and_the_type_of_its_question() {
        let question = Message::Look { ticket: 7 };
        let looked = |ticket| Message::Looked {
            ticket,
            look: Vec::new(),
        };
        assert!(is_reply_to(&question, &looked(7)));
        assert!(!is_reply_to(&question, &looked(6)));
        assert!(!is_reply_to(
            &question,
            &Message::Seen {
                ticket: 7,
                why: None
            }
        ));
    }

    #[test]
    fn node_with_an_invalid_reply_is_unresponsive() {
        let reply = |received_ms| Reply {
            message: Message::Seen {
                ticket: 1,
                why: None,
            },
            received_ms,
        };
        let [a, b, c] = [1, 2, 3].map(NodeNumber);
        let outcome = Outcome {
            answers: [(a, reply(5)), (b, reply(0))].into(),
            unresponsive: [c].into(),
        };
        let outcome = outcome.decode(|reply| reply.received_ms.checked_sub(1));
        assert_eq!(outcome.answers, [(a, 4)].into());
        assert_eq!(outcome.unresponsive, [b, c].into());
    }
}
