//! What several nodes are asked for somebody who waits.
//!
//! ```text
//!   a request ──► a message with a ticket to every member ──► each looks on a thread of its own ──► answers ──► the reply
//! ```

use crate::host::now;
use crate::service::admin::Ask;
use quorum_core::Instant;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A question or its answer is lost while a connection is still being made, as it is just after a node has joined.
const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// Somebody who waits.
#[derive(Debug)]
struct Inquiry<T> {
    ask: Ask,
    until: Instant,
    waits_for: BTreeSet<NodeNumber>,
    answers: BTreeMap<NodeNumber, T>,
    /// The question, if it may be repeated, and when it is.
    repeats: Option<(Message, Instant)>,
}

/// All who wait for answers of one kind.
#[derive(Debug, Default)]
pub(super) struct Inquiries<T> {
    last: u64,
    open: BTreeMap<u64, Inquiry<T>>,
}

/// What has come of an inquiry.
pub(super) struct Outcome<T> {
    pub(super) ask: Ask,
    pub(super) answers: BTreeMap<NodeNumber, T>,
    /// These nodes have not answered in time.
    pub(super) silent: BTreeSet<NodeNumber>,
}

impl<T> Inquiries<T> {
    /// Does nobody wait?
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// These nodes are asked, and may take so long: the ticket by which they answer.
    pub(super) fn begin(
        &mut self,
        ask: Ask,
        within: Duration,
        waits_for: BTreeSet<NodeNumber>,
    ) -> u64 {
        self.last += 1;
        let inquiry = Inquiry {
            until: ask.until.min(now() + within),
            ask,
            waits_for,
            answers: BTreeMap::new(),
            repeats: None,
        };
        self.open.insert(self.last, inquiry);
        self.last
    }

    /// This question changes nothing, so it is repeated until it is answered.
    pub(super) fn repeat(&mut self, ticket: u64, question: Message) {
        if let Some(inquiry) = self.open.get_mut(&ticket) {
            inquiry.repeats = Some((question, now() + REPEAT_EVERY));
        }
    }

    /// The questions that are due again, each with the other nodes that have not answered it.
    pub(super) fn due(&mut self, me: NodeNumber) -> Vec<(Vec<NodeNumber>, Message)> {
        let again = |one: &mut Inquiry<T>| {
            let (question, at) = one.repeats.as_mut().filter(|(_, at)| now() >= *at)?;
            *at = now() + REPEAT_EVERY;
            let others = one.waits_for.iter().copied().filter(|node| *node != me);
            Some((others.collect(), question.clone()))
        };
        self.open.values_mut().filter_map(again).collect()
    }

    /// A node has answered.
    pub(super) fn came(&mut self, from: NodeNumber, ticket: u64, answer: T) {
        if let Some(inquiry) = self.open.get_mut(&ticket)
            && inquiry.waits_for.remove(&from)
        {
            inquiry.answers.insert(from, answer);
        }
    }

    /// Nobody waits for any other node than these any more.
    pub(super) fn wait_only_for(&mut self, nodes: &BTreeSet<NodeNumber>) {
        for one in self.open.values_mut() {
            one.waits_for.retain(|node| nodes.contains(node));
        }
    }

    /// Who has not answered yet, by its ticket.
    pub(super) fn unanswered(&self) -> impl Iterator<Item = (u64, &BTreeSet<NodeNumber>)> {
        let open = self.open.iter();
        open.map(|(ticket, one)| (*ticket, &one.waits_for))
    }

    /// Those for which every node has answered, or no time is left.
    pub(super) fn over(&mut self) -> Vec<Outcome<T>> {
        let at = now();
        let is_over = |_: &u64, one: &mut Inquiry<T>| one.waits_for.is_empty() || at >= one.until;
        let over = self.open.extract_if(.., is_over);
        over.map(|(_, one)| Outcome {
            ask: one.ask,
            answers: one.answers,
            silent: one.waits_for,
        })
        .collect()
    }
}
