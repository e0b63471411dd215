//! Replies to a change request once it has taken effect, as determined by [`Completion`].

mod deadlines;
mod dependents;
mod goals;
mod instances;
mod observations;
mod queue;
mod texts;

use self::deadlines::Deadline;
use self::observations::Observer;
use super::batching::Batcher;
use super::changed_checks::{CheckChanges, DeferredReply};
use super::joiners::WaitingJoiner;
use super::read_consistency::Barriers;
use super::{access, consent, dry_run, joiners, late};
use crate::base::changes::Goal;
use crate::base::client::{Ask, Envelope, is_validation_only};
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, clock};
use crate::disks::hosting::Hosting;
use crate::membership::{joining, leaving};
use quorum_api::admin::{Outcome, Premise, Problem};
use quorum_api::documents::Changed;
use quorum_api::requests::Terms;
use quorum_arbiter::host::now;
use quorum_core::change::{Change, Verb, code};
use quorum_core::completion::{Completion, Decision, Stage, Until};
use quorum_core::ids::Position;
use quorum_core::node::{Answer, ClientRequests, Consent, Request, ServiceRequests};
use quorum_core::{Instant, Timed};
use quorum_net::comms::InvitedJoiner;
use quorum_net::invite::Invitations;
use std::collections::BTreeMap;
use std::time::Duration;

/// The origin of a change request.
#[derive(Debug)]
enum Requester {
    /// A client of the administration API.
    Client(Box<Ask>),
    /// A joining node, with its name.
    Joiner(Box<InvitedJoiner>, String),
    /// A client that has timed out, with its command and the time. The journal reports the outcome.
    Late(String, Instant),
}

impl Requester {
    fn fail(self, problem: Problem) {
        match self {
            Self::Client(ask) => ask.reply.fail(problem),
            Self::Joiner(joiner, _) => joiner.refuse(problem.message),
            Self::Late(..) => {}
        }
    }
}

/// A change request that has not been answered yet.
#[derive(Debug)]
pub(crate) struct PendingChange {
    requester: Requester,
    goal: Option<Goal>,
    /// The position of the local replica when the request was made.
    known: Position,
    completion: Completion,
    /// Notes for the client, in addition to the outcome.
    remarks: Vec<String>,
    /// The state that a confirmation would refer to, with its token.
    premise: Option<Premise>,
    /// The health checks whose first results belong in the reply.
    checks: Option<Box<CheckChanges>>,
    /// The period whose end this node has computed as a time of day.
    deadline: Option<Deadline>,
    /// The name under which the client can query what the request is waiting for.
    waiter: String,
    /// What the request was waiting for at the last poll.
    stage: Option<Stage>,
    /// The client's user name and request path, which name the change if it completes late.
    who: String,
    path: String,
}

impl PendingChange {
    const fn new(requester: Requester, completion: Completion) -> Self {
        Self {
            requester,
            goal: None,
            known: Position::START,
            completion,
            remarks: Vec::new(),
            premise: None,
            checks: None,
            deadline: None,
            waiter: String::new(),
            stage: None,
            who: String::new(),
            path: String::new(),
        }
    }

    /// Returns the request to admit `joiner` as the node `name`.
    pub(crate) fn for_joiner(joiner: InvitedJoiner, name: String) -> Self {
        let completion = Completion::new(Until::AppliedEverywhere, None);
        Self::new(Requester::Joiner(Box::new(joiner), name), completion)
    }

    /// Returns whether the request may have become complete, or has lost its client.
    fn needs_poll(&mut self, wait: &Wait<'_>, at: Instant) -> bool {
        let has_client_left = match &mut self.requester {
            Requester::Client(ask) => !ask.reply.is_wanted_until_woken(wait.waker()),
            Requester::Joiner(..) | Requester::Late(..) => false,
        };
        has_client_left
            || self.stage.is_none()
            || self.completion.needs_poll()
            || self.completion.is_applied_everywhere()
            || self.completion.timers().any(|time| time <= at)
            || wait.has_changed(Topics::DATABASE | Topics::STANDING)
    }

    /// Returns the changes that may complete the request.
    fn awaited_topics(&self) -> Topics {
        Topics::POSITION.only_if(self.completion.is_applied_everywhere())
            | Topics::INPUT.only_if(matches!(
                self.stage,
                Some(Stage::Goal(_) | Stage::Stability)
            ))
    }

    /// Carries out a decision. Returns the request if it must keep waiting.
    fn execute_decision(
        mut self: Box<Self>,
        cx: &mut Context,
        hosting: &Hosting,
        ticket: u64,
        decision: Decision,
        envelope: &mut Envelope,
        deferred: &mut Vec<DeferredReply>,
    ) -> Option<Box<Self>> {
        match decision {
            Decision::Wait(stage) => {
                self.stage = Some(stage);
                Some(self)
            }
            Decision::Complete(answer) => self
                .reply(cx, hosting, answer, envelope, deferred)
                .map(Box::new),
            Decision::Stranded => {
                let answer = texts::substitute_for_lost_answer();
                self.reply(cx, hosting, answer, envelope, deferred)
                    .map(Box::new)
            }
            Decision::Undeliverable => {
                self.requester.fail(leaving::evicted_error(cx));
                None
            }
            Decision::TimedOut(stage, fate) => {
                self.time_out(cx, ticket, &stage, fate).map(Box::new)
            }
        }
    }

    /// Replies to a completed request. Returns the request unanswered if it came from a joining
    /// machine that the local replica does not list yet.
    fn reply(
        self,
        cx: &Context,
        hosting: &Hosting,
        answer: Answer,
        envelope: &mut Envelope,
        deferred: &mut Vec<DeferredReply>,
    ) -> Option<Self> {
        match (self.requester, answer) {
            (Requester::Client(ask), Answer::Done { position, changed }) => {
                let goal = self.goal.as_ref();
                let result = goal.and_then(|goal| goals::goal_result(cx, goal));
                let awaited = goal.filter(|_| self.completion.awaits_effect());
                let missed = awaited.and_then(|goal| {
                    goals::missed_goal_error(cx, hosting, goal, self.known, position)
                });
                let missed = missed.or_else(|| self.deadline?.error(cx, self.known, position));
                if let Some(missed) = missed {
                    let outcome = if changed {
                        Outcome::Done
                    } else {
                        Outcome::None
                    };
                    ask.reply.fail(Problem { outcome, ..missed });
                    return None;
                }
                let mut remarks = self.remarks;
                if !changed || goal.is_some_and(|goal| goals::are_remarks_stale(cx, hosting, goal))
                {
                    remarks.clear();
                }
                remarks.extend(
                    goal.and_then(|goal| dependents::remark(cx, goal, self.known, position)),
                );
                let changed = Changed {
                    changed,
                    position: position.to_string(),
                    everywhere: self.completion.is_applied_everywhere(),
                    result,
                    remarks,
                };
                match self.checks.filter(|_| changed.changed) {
                    Some(checks) => deferred.push(DeferredReply {
                        ask: *ask,
                        changed,
                        checks,
                    }),
                    None => ask.reply.answer_with(envelope, changed),
                }
            }
            (Requester::Joiner(joiner, name), Answer::Done { .. }) => {
                let Some(admission) = joining::admission(cx, &name) else {
                    let requester = Requester::Joiner(joiner, name);
                    return Some(Self { requester, ..self });
                };
                joiner.welcome(serde_json::to_vec(&admission).unwrap_or_default());
            }
            (Requester::Late(command, _), answer) => {
                late::report_late_change(cx, &command, &answer);
            }
            (Requester::Joiner(joiner, _), Answer::Refused { refusal }) => joiner.refuse(refusal),
            (requester, answer) => {
                let problem = texts::answer_error(answer);
                requester.fail(consent::with_premise(problem, self.premise));
            }
        }
        None
    }
}

/// All pending requests.
#[derive(Debug, Default)]
pub(crate) struct PendingRequests {
    /// The requests by ticket. Boxed, because each insertion or removal moves the entries after it.
    waiting: BTreeMap<u64, Box<PendingChange>>,
    /// The requests that have not been submitted to the node yet. The node validates them as one
    /// batch.
    pub(crate) batch: Vec<(u64, Request, Option<Consent>)>,
    batcher: Batcher,
    /// Reads that wait for confirmation that the local replica has all committed changes.
    pub(crate) barriers: Barriers,
    /// Joining machines that are waiting for their requested node name to become free.
    pub(crate) joiners: Vec<WaitingJoiner>,
    /// The replies that wait for the results of health checks, which nobody has requested yet.
    pub(crate) deferred: Vec<DeferredReply>,
    /// The reads whose barriers have completed, which nobody has served yet.
    pub(crate) ready_reads: Vec<Ask>,
}

impl PendingRequests {
    pub(crate) fn insert(&mut self, cx: &mut Context, waiting: PendingChange) -> u64 {
        let ticket = cx.node.new_ticket();
        self.waiting.insert(ticket, Box::new(waiting));
        ticket
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.len() == self.late_commands().count()
            && self.joiners.is_empty()
            && self.barriers.is_empty()
    }

    /// Returns the commands whose clients have left without a reply.
    pub(crate) fn late_commands(&self) -> impl Iterator<Item = &String> {
        self.waiting
            .values()
            .filter_map(|one| match &one.requester {
                Requester::Late(command, _) => Some(command),
                Requester::Client(..) | Requester::Joiner(..) => None,
            })
    }

    /// Returns what the change with this waiter name is waiting for.
    pub(crate) fn wait_reason(&self, waiter: &str) -> Option<String> {
        let mut waiting = self.waiting.values().filter(|one| !one.waiter.is_empty());
        let stage = waiting.find(|one| one.waiter == waiter)?.stage.as_ref()?;
        Some(texts::describe_wait(stage).to_owned())
    }

    pub(crate) fn on_reply(&mut self, ticket: u64, answer: Answer) {
        if let Some(waiting) = self.waiting.get_mut(&ticket) {
            waiting.completion.on_answer(answer);
            // The reply ends the stage, so the next run polls the request.
            waiting.stage = None;
        } else if let Some(of_barrier) = self.barriers.reply_slot(ticket) {
            *of_barrier = Some(answer);
        }
    }

    pub(crate) fn on_applied_everywhere(&mut self, ticket: u64) {
        if let Some(waiting) = self.waiting.get_mut(&ticket) {
            waiting.completion.on_applied_everywhere();
        }
    }

    /// Returns how long to delay the queued changes, so that further expected requests can join the
    /// batch.
    pub(crate) fn batch_delay(&self) -> Duration {
        if self.batch.is_empty() {
            return Duration::ZERO;
        }
        let now = now();
        let until = self.batcher.flush_deadline(now);
        until.map_or(Duration::ZERO, |until| until.saturating_since(now))
    }

    fn flush_batch(&mut self, cx: &mut Context) {
        if self.batch.is_empty() {
            return;
        }
        self.batcher.on_flush();
        let asked = std::mem::take(&mut self.batch);
        cx.node.ask_for_clients(clock(), asked);
    }

    /// Queues the changes that the parts of the service have finished preparing.
    fn submit_prepared(&mut self, cx: &mut Context) {
        for one in cx.changes.take_prepared() {
            self.submit_change(cx, one.ask, one.verb, one.goal, one.remarks);
        }
    }

    /// Queues a change for the owner. `remarks` are included in the reply once the change is done.
    pub(crate) fn submit_change(
        &mut self,
        cx: &mut Context,
        ask: Ask,
        verb: Verb,
        goal: Option<Goal>,
        mut remarks: Vec<String>,
    ) {
        remarks.extend(crate::groups::experimental::remarks(&verb));
        remarks.extend(crate::groups::tolerance::remarks(cx, &verb));
        remarks.extend(crate::secrets::rename_remarks(&verb, cx.node.views()));
        remarks.extend(crate::groups::adoption::release_remarks(
            &verb,
            cx.node.views(),
        ));
        let terms: Option<Terms> = match ask.body() {
            Ok(terms) => terms,
            Err(problem) => return ask.reply.fail(problem),
        };
        let terms = terms.unwrap_or_default();
        let position = terms.only_at.filter(|text| !consent::is_token(&ask, text));
        let only_at = match position.map(|text| text.parse::<Position>()) {
            None => None,
            Some(Ok(position)) => Some(position),
            Some(Err(_)) => {
                let next =
                    "--if takes a position as `qctl status --json` prints it, such as 7.1234";
                let what = "the value of --if is not a position";
                return ask.reply.fail(Problem::new(code::USAGE, what, next));
            }
        };
        if is_validation_only(&ask) {
            return dry_run::dry_run(cx, ask, Change { verb, only_at }, remarks);
        }
        let premise = consent::premise(cx, &ask, &verb);
        let consent = ask.consent;
        // The request may have waited in the socket of a stalled service.
        if consent.is_some() && !ask.reply.is_wanted() {
            return;
        }
        let awaits_effect = !terms.at_once;
        let reason = Some(terms.reason).filter(|reason| !reason.is_empty());
        let reason = reason
            .or_else(|| access::default_reason(&ask))
            .unwrap_or_default();
        let checks = CheckChanges::of(&verb, cx.node.views()).filter(|_| awaits_effect);
        let deadline = Deadline::of(&ask);
        let request = cx.new_request(verb, ask.who.name.clone(), reason, awaits_effect, only_at);
        let until = match (awaits_effect, &goal) {
            (false, _) => Until::Answered,
            (true, None) => Until::AppliedEverywhere,
            (true, Some(_)) => Until::GoalReached,
        };
        let completion = Completion::new(until, Some(ask.until));
        let (who, path) = (ask.who.name.clone(), ask.path.clone());
        let mut waiting = PendingChange::new(Requester::Client(Box::new(ask)), completion);
        waiting.premise = premise;
        waiting.checks = checks;
        waiting.deadline = deadline;
        waiting.goal = goal;
        waiting.known = request.id.known;
        waiting.remarks = remarks;
        waiting.waiter = terms.waiter;
        waiting.who = who;
        waiting.path = path;
        let ticket = self.insert(cx, waiting);
        self.batch.push((ticket, request, consent));
        self.batcher.on_request(now());
    }

    /// Replies to every request that is complete or has timed out.
    fn reply_to_complete(&mut self, cx: &mut Context, hosting: &Hosting, wait: &mut Wait<'_>) {
        let (at, all) = (now(), self.waiting.iter_mut());
        let due = all.filter_map(|(ticket, one)| one.needs_poll(wait, at).then_some(*ticket));
        let due: Vec<u64> = due.collect();
        let (mut answered, mut envelope) = (0, Envelope::default());
        for ticket in due {
            let Some(mut one) = self.waiting.remove(&ticket) else {
                continue;
            };
            let is_client = matches!(one.requester, Requester::Client(..));
            let observer = Observer {
                cx,
                others: self,
                requester: &one.requester,
                goal: one.goal.as_ref(),
            };
            let decision = one.completion.poll(at, &observer);
            if matches!(decision, Decision::TimedOut(..)) {
                // After a very short timeout, the request may still be in the batch.
                self.flush_batch(cx);
            }
            let kept = one.execute_decision(
                cx,
                hosting,
                ticket,
                decision,
                &mut envelope,
                &mut self.deferred,
            );
            let still_waits =
                matches!(&kept, Some(one) if matches!(one.requester, Requester::Client(..)));
            answered += usize::from(is_client && !still_waits);
            if let Some(one) = kept {
                self.waiting.insert(ticket, one);
            } else {
                cx.node.forget(ticket);
                self.batch.retain(|(queued, ..)| *queued != ticket);
            }
        }
        if answered > 0 {
            self.batcher.on_replies(at, answered);
        }
        for one in self.waiting.values() {
            wait.on(one.awaited_topics());
            wait.until(one.completion.timers());
        }
    }
}

impl Part for PendingRequests {
    type Uses<'a> = (&'a Invitations, &'a Hosting);

    fn handle(
        &mut self,
        cx: &mut Context,
        (invitations, hosting): Self::Uses<'_>,
        wait: &mut Wait<'_>,
    ) {
        self.submit_prepared(cx);
        if !self.joiners.is_empty() {
            joiners::admit_waiting_joiners(cx, self, invitations);
            wait.until(self.joiners.iter().map(|one| one.until));
        }
        // Hold the batch back while further requests are expected.
        match self.batcher.flush_deadline(now()) {
            Some(deadline) if !self.batch.is_empty() => wait.until([deadline]),
            Some(_) | None => self.flush_batch(cx),
        }
        self.reply_to_complete(cx, hosting, wait);
        self.release_ready_reads(cx, wait);
        wait.on(Topics::CHANGES | Topics::DATABASE | Topics::STANDING);
    }
}

pub(crate) fn root_required_error() -> Problem {
    let next = "repeat the command with sudo";
    Problem::new(code::REFUSED, "only root can change the cluster", next)
}
