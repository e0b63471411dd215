//! The consistency of reads.
//!
//! This node serves reads from its own replica. It marks a read as stale unless it holds a lease
//! that lets it act. A change counts as applied everywhere only once it has reached every node that
//! holds a lease of that kind.
//!
//! A read with `latest` first sends an empty change to the owner, as a barrier. The owner replies
//! with a log position that includes every previously acknowledged change. The read is linearizable
//! once the replica reaches that position. An owner with a valid proof of ownership writes nothing,
//! but an older version writes the barrier to the log. A barrier also waits for this node's
//! [late changes](super::late).

use crate::base::Context;
use crate::base::client::{Ask, Verb as Method};
use crate::base::schedule::{Topics, Wait};
use crate::membership::leaving;
use crate::requests::pending::PendingRequests;
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_arbiter::host::now;
use quorum_core::change::Verb;
use quorum_core::node::Answer;
use quorum_core::node::ServiceRequests;
use quorum_core::update::Reached;
use quorum_core::{Step, advice};
use std::collections::BTreeMap;

/// The exit code for a temporary failure.
const EXIT_NOT_READY: u8 = Exit::NotReady.code();

/// The reads waiting for a read barrier, keyed by ticket. Each entry also stores the owner's reply
/// once that arrives.
#[derive(Debug, Default)]
pub(crate) struct Barriers(BTreeMap<u64, (Ask, Option<Answer>)>);

impl Barriers {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the slot for the reply with this ticket, if the ticket belongs to a barrier.
    pub(crate) fn reply_slot(&mut self, ticket: u64) -> Option<&mut Option<Answer>> {
        self.0.get_mut(&ticket).map(|(_, answer)| answer)
    }
}

impl PendingRequests {
    /// Returns the `GET` request if it can be served now. Otherwise, the request has either failed
    /// or been queued to wait for a read barrier.
    pub(crate) fn admit_read(&mut self, cx: &mut Context, mut ask: Ask) -> Option<Ask> {
        match ask.take_latest_parameter() {
            Ok(false) => {
                let is_stale = !cx.node.lease().acts(now());
                ask.reply
                    .record_freshness(cx.node.replica().position(), is_stale);
                return Some(ask);
            }
            Ok(true) if cx.node.has_left() => ask.reply.fail(leaving::has_left_error(cx)),
            Ok(true) => self.add_barrier(cx, ask),
            Err(problem) => ask.reply.fail(problem),
        }
        None
    }

    /// Returns the request if no late change is queued. Otherwise, it waits until the replica shows
    /// the outcome of those changes.
    pub(crate) fn admit_after_late_changes(&mut self, cx: &mut Context, ask: Ask) -> Option<Ask> {
        if self.late_commands().next().is_none() || cx.node.has_left() {
            return Some(ask);
        }
        self.add_barrier(cx, ask);
        None
    }

    fn add_barrier(&mut self, cx: &mut Context, ask: Ask) {
        let verb = Verb::SetConfig {
            entries: Vec::new(),
        };
        let reason = "a read of the latest state".to_owned();
        let request = cx.new_request(verb, ask.who.name.clone(), reason, false, None);
        let ticket = cx.node.new_ticket();
        self.barriers.0.insert(ticket, (ask, None));
        self.batch.push((ticket, request, None));
    }

    /// Releases the reads whose read barriers have completed. Fails the reads that cannot wait any
    /// longer.
    pub(super) fn release_ready_reads(&mut self, cx: &mut Context, wait: &mut Wait<'_>) {
        for (ticket, (mut ask, answer)) in std::mem::take(&mut self.barriers.0) {
            let reached = match &answer {
                None => Reached::NotYet,
                Some(Answer::Done { position, .. }) => cx.node.replica().reached(*position),
                Some(Answer::Refused { .. } | Answer::TooOld | Answer::Unknown { .. }) => {
                    Reached::Never
                }
            };
            if reached == Reached::NotYet
                && !wait.has_passed(ask.until)
                && ask.reply.is_wanted_until_woken(wait.waker())
            {
                wait.on(Topics::POSITION);
                self.barriers.0.insert(ticket, (ask, answer));
                continue;
            }
            cx.node.forget(ticket);
            if reached == Reached::Yes {
                ask.reply
                    .record_freshness(cx.node.replica().position(), false);
                self.ready_reads.push(ask);
            } else if ask.verb == Method::Post {
                ask.reply.fail(held_request_error());
            } else {
                ask.reply.fail(unconfirmed_read_error(answer));
            }
        }
    }
}

fn held_request_error() -> Problem {
    Problem::new(
        EXIT_NOT_READY,
        "timed out waiting for an earlier change that is queued on this node; nothing was changed",
        advice!(
            "{}   (reports the result of that change); then repeat the command",
            Step::events()
        ),
    )
}

fn unconfirmed_read_error(answer: Option<Answer>) -> Problem {
    let why = match answer {
        None => "timed out waiting for the owner of the quorum disk".to_owned(),
        Some(Answer::Done { .. } | Answer::TooOld) => "this node has not caught up".to_owned(),
        Some(Answer::Refused { refusal }) => refusal.text,
        Some(Answer::Unknown { why }) => why,
    };
    let message = format!("cannot read the latest state: {why}");
    Problem::new(
        EXIT_NOT_READY,
        message,
        advice!("{}; or ask another node", Step::status()),
    )
}
