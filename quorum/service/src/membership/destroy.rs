//! Destroys a cluster by carrying out the commands of the core's [`Destroy`] machine.

use crate::base::client::Ask;
use crate::base::peer_query::{PeerQueries, Purpose};
use crate::base::question::{Question, ReplyTo};
use crate::base::schedule::{Part, Scheduled, Topics, Wait};
use crate::base::{Context, event_text, question};
use crate::disks::Disks;
use quorum_api::admin::{Outcome, Problem};
use quorum_api::extensible::Fields;
use quorum_api::requests::{DestroyCluster, Destruction};
use quorum_arbiter::host::now;
use quorum_core::Advice;
use quorum_core::Timed;
use quorum_core::arbitration::Event;
use quorum_core::coordination::destroy::{Destroy, Reply, Step};
use quorum_core::coordination::{Failure, Query, Replies};
use quorum_core::disks::manager::{Slot, SlotEvent};

/// The state machine, and the handles for its deferred replies.
#[derive(Default)]
pub(crate) struct DestroyDriver {
    machine: Destroy,
    /// Where to reply once the disks are released.
    reply_to: Option<ReplyTo>,
    /// On the coordinator: the response, which is deferred until the other nodes have exited.
    response: Option<(Ask, Result<Destruction, Problem>)>,
    /// On the coordinator: whether every node has confirmed its end.
    has_ended_all: bool,
}

impl DestroyDriver {
    /// Returns whether this node is leaving a destroyed cluster.
    pub(crate) const fn is_ending(&self) -> bool {
        self.machine.is_ending()
    }

    /// Returns whether this node has coordinated a destruction after which no node needs a disk.
    pub(crate) const fn has_ended_all(&self) -> bool {
        self.has_ended_all
    }

    pub(crate) fn on_request(
        &self,
        cx: &mut Context,
        queries: &mut PeerQueries,
        ask: Ask,
        request: &DestroyCluster,
    ) {
        let stopped = request.yes;
        match self.machine.on_request(&cx.facts(), request.yes) {
            Ok(query) => start_query(cx, queries, ask, &query, &Question::MayEnd { stopped }),
            Err(failure) => ask.reply.fail(failure.into()),
        }
    }

    /// Handles the nodes' replies in either step.
    pub(crate) fn on_replies(
        &mut self,
        cx: &mut Context,
        queries: &mut PeerQueries,
        ask: Ask,
        replies: question::Replies,
    ) {
        let answers = replies.by_node.into_iter();
        let answers = answers.map(|(node, reply)| (node, decode(&reply)));
        let replies = Replies::new(answers, replies.unresponsive);
        let confirmed = ask.read().is_ok_and(|request: DestroyCluster| request.yes);
        let facts = cx.facts();
        let step = self.machine.on_replies(now(), &facts, confirmed, &replies);
        match step {
            Ok(Step::Preview) => ask.reply.answer(destruction_document(cx, false)),
            Ok(Step::End(query)) => {
                let by = ask.who.name.clone();
                start_query(cx, queries, ask, &query, &Question::End { by });
            }
            Ok(Step::DeferResponse(result)) => {
                let result =
                    result.map_err(|failure| Problem::from(failure).with_outcome(Outcome::Done));
                self.response = Some((ask, result.map(|()| destruction_document(cx, true))));
            }
            Err(failure) => ask.reply.fail(failure.into()),
        }
    }

    /// Returns this node's reply to [`Question::MayEnd`].
    pub(crate) fn objection(&self, cx: &Context, stopped: bool) -> Option<Problem> {
        let consent = self.machine.may_end(&cx.facts(), stopped);
        consent.err().map(Problem::from)
    }

    /// Handles [`Question::End`]. After accepting it, this node ignores the core state machine's
    /// commands for the disk and the log.
    pub(crate) fn on_end(
        &mut self,
        cx: &mut Context,
        disks: &mut Disks,
        queries: &mut PeerQueries,
        reply_to: ReplyTo,
        by: &str,
    ) {
        let held = disks.held_slots();
        if self.machine.on_end(now(), &cx.facts(), reply_to.node, held) {
            cx.journal
                .log_event(event_text::cluster_destroyed_event(by));
            disks.release_all();
            self.reply_to = Some(reply_to);
        } else {
            queries.reply_now(cx, reply_to, &None::<bool>);
        }
    }

    pub(crate) fn on_disk_update(&mut self, slot: Slot, update: &SlotEvent) {
        if let Some(teardown) = self.machine.teardown()
            && let SlotEvent::Event(Event::Stopped(how)) = update
        {
            teardown.on_arbiter_stopped(slot, how);
        }
    }
}

impl Part for DestroyDriver {
    type Uses<'a> = (&'a Disks, &'a mut Scheduled<PeerQueries>);

    /// Advances the teardown, if one is in progress.
    fn handle(&mut self, cx: &mut Context, (disks, queries): Self::Uses<'_>, wait: &mut Wait<'_>) {
        let Some(teardown) = self.machine.teardown() else {
            return;
        };
        let is_last = !cx.node.others().any(|other| other.heard);
        let due = teardown.poll(now(), disks.are_idle(), is_last);
        wait.until(teardown.timers());
        wait.on(Topics::INPUT);
        if let (Some(is_clean), Some(reply_to)) = (due.reply, self.reply_to) {
            queries.reply_now(cx, reply_to, &is_clean);
        }
        if let Some((ask, result)) = self.response.take_if(|_| due.respond) {
            self.has_ended_all = result.is_ok();
            match result {
                Ok(destruction) => ask.reply.answer(destruction),
                Err(problem) => ask.reply.fail(problem),
            }
        }
        if due.exit {
            (cx.exit.forget_cluster, cx.exit.requested) = (true, true);
        }
    }
}

fn start_query(
    cx: &mut Context,
    queries: &mut PeerQueries,
    ask: Ask,
    query: &Query,
    question: &Question,
) {
    let Query { nodes, timeout, .. } = query;
    queries.query_peers(cx, ask, Purpose::Destroy, nodes, question, *timeout);
}

fn decode(reply: &[u8]) -> Reply {
    if let Ok(is_clean) = serde_json::from_slice(reply) {
        return Reply::Ended { is_clean };
    }
    match serde_json::from_slice::<Option<Problem>>(reply) {
        Ok(None) => Reply::Empty,
        Ok(Some(why)) => {
            let steps = why
                .commands
                .into_iter()
                .map(quorum_core::Step::received)
                .collect();
            let next = Advice {
                text: why.next,
                steps,
            };
            Reply::Objection(Failure::new(why.code, why.message, next))
        }
        Err(_) => Reply::Invalid,
    }
}

fn destruction_document(cx: &Context, done: bool) -> Destruction {
    let views = cx.node.views();
    let nodes = views.nodes.values().filter(|node| !node.evicted);
    Destruction::from(Fields::<Destruction> {
        cluster: cx.seat.name.clone(),
        done,
        nodes: nodes.map(|node| node.name.clone()).collect(),
        groups: views
            .configured_groups()
            .map(|one| one.name.clone())
            .collect(),
        disk: cx.seat.disk.clone(),
    })
}
