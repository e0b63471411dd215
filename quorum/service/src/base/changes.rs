//! How a part of the service changes the database: for itself, or on behalf of a client.

use super::client::Ask;
use super::schedule::{Part, Topics, Wait};
use super::{Context, clock};
use quorum_api::admin::Problem;
use quorum_arbiter::host::now;
use quorum_core::Timed;
use quorum_core::change::Verb;
use quorum_core::completion::{Completion, Decision, Observations, Until};
use quorum_core::ids::Position;
use quorum_core::node::{Answer, Node};
use quorum_core::node::{ServicePart, ServiceRequests};
use quorum_core::update::Reached;
use std::collections::BTreeMap;

/// The condition under which a change is complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Goal {
    /// The group is running, or has reached another stable state.
    Settled(String),
    /// Like `Settled`, and the group runs on the target node. If the request named no target, the
    /// cluster's owner chooses it.
    Moved(String, Option<String>),
    /// The node has no groups any more.
    Empty(String),
    /// The node has checked its watchdog, and any test has a result.
    Watchdog(String),
    /// The only groups left on the node are groups that no other node can run.
    Drained(String),
    /// The node has been switched off, or the attempt has failed.
    Fenced(String),
    /// All groups have stopped, except those on hold.
    AllStopped,
}

/// A requested change with its completion condition, or the reason why the request is invalid.
pub(crate) type ParsedChange = Result<(Verb, Option<Goal>), Problem>;

/// A client's change for which a part has done its preparation.
pub(crate) struct PreparedChange {
    pub(crate) ask: Ask,
    pub(crate) verb: Verb,
    pub(crate) goal: Option<Goal>,
    pub(crate) remarks: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Changes {
    /// This node's own changes that are not complete, by ticket.
    proposals: BTreeMap<u64, Completion>,
    prepared: Vec<PreparedChange>,
    has_changed: bool,
}

impl Changes {
    pub(crate) fn has_proposals(&self) -> bool {
        !self.proposals.is_empty()
    }

    /// Returns whether this ticket belongs to a proposal that is not complete.
    pub(crate) fn is_waiting(&self, ticket: u64) -> bool {
        self.proposals.contains_key(&ticket)
    }

    pub(crate) fn on_reply(&mut self, ticket: u64, answer: Answer) {
        if let Some(completion) = self.proposals.get_mut(&ticket) {
            completion.on_answer(answer);
            self.has_changed = true;
        }
    }

    /// Passes a client's change on. Its reply will include `remarks`.
    pub(crate) fn submit(
        &mut self,
        ask: Ask,
        verb: Verb,
        goal: Option<Goal>,
        remarks: Vec<String>,
    ) {
        self.has_changed = true;
        self.prepared.push(PreparedChange {
            ask,
            verb,
            goal,
            remarks,
        });
    }

    /// Returns whether a change has been added or answered since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    pub(crate) fn take_prepared(&mut self) -> Vec<PreparedChange> {
        std::mem::take(&mut self.prepared)
    }
}

impl Context {
    /// Sends one of this node's own changes to the owner, and returns its ticket. The caller
    /// repeats a change that has no effect.
    pub(crate) fn propose(&mut self, verb: Verb, who: String, reason: String) -> u64 {
        let request = self.new_request(verb, who, reason, false, None);
        let ticket = self
            .node
            .ask_for_part(clock(), ServicePart::Proposals, request);
        self.changes
            .proposals
            .insert(ticket, Completion::new(Until::Answered, None));
        self.changes.has_changed = true;
        ticket
    }
}

/// Forgets the proposals that have an answer, or can no longer get one.
pub(crate) struct Proposals;

impl Part for Proposals {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let count = cx.changes.proposals.len();
        cx.changes.proposals.retain(|ticket, completion| {
            let decision = completion.poll(now(), &Proposer(&cx.node));
            let waits = matches!(decision, Decision::Wait(_));
            if waits {
                wait.until(completion.timers());
            } else {
                cx.node.forget(*ticket);
            }
            waits
        });
        cx.changed |= Topics::CHANGES.only_if(cx.changes.proposals.len() < count);
        wait.on(Topics::CHANGES | Topics::STANDING);
    }
}

/// What a change without a client, a deadline or a goal observes.
struct Proposer<'a>(&'a Node);

impl Observations for Proposer<'_> {
    fn started_evicted(&self) -> bool {
        false
    }

    fn has_left(&self) -> bool {
        self.0.has_left()
    }

    fn replica_has_reached(&self, position: Position) -> bool {
        self.0.replica().reached(position) != Reached::NotYet
    }

    fn unmet_condition(&self) -> Option<String> {
        None
    }

    fn is_client_connected(&self) -> bool {
        false
    }

    fn late_changes(&self) -> usize {
        0
    }
}
