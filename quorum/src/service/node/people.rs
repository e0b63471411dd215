//! Whoever wants something changed here is answered when it is true.

mod goals;

use super::changes::{Goal, change};
use super::documents::Changed;
use super::joining::Early;
use super::reads::Barriers;
use super::{Service, access, dry_run, late};
use crate::host::now;
use crate::service::admin::{Ask, Envelope, Outcome, Problem, Reply, Verb as Method};
use crate::service::comms::Guest;
use crate::service::requests::{
    ForgetCluster, GiveUpDisks, GoAlone, Invite, InviteWitness, PlanConfig, Reseat,
    ReturnToCluster, Terms,
};
use quorum_core::Instant;
use quorum_core::change::{Change, Verb, code};
use quorum_core::ids::{Position, RequestId};
use quorum_core::node::{Answer, Request};
use quorum_core::update::Reached;
use std::collections::BTreeMap;
use std::time::Duration;

/// The exit code of what has run out of time.
const TIMED_OUT: u8 = 33;
/// What has been so for this long is told as done.
const STEADY: Duration = Duration::from_millis(300);

/// The exit code of what nobody knows the outcome of.
const UNKNOWN: u8 = 112;

/// Who waits.
#[derive(Debug)]
pub(super) enum Whom {
    /// Somebody at the socket.
    Person(Reply, Instant),
    /// A new node, by its name.
    Guest(Box<Guest>, String),
    /// This node itself, which asks again when nothing comes of it.
    Nobody,
    /// Nobody any more: the journal reports what has become of this.
    Late(String),
}

/// Somebody who waits for a change.
#[derive(Debug)]
pub(super) struct Waiting {
    whom: Whom,
    goal: Option<Goal>,
    /// This node's copy was there when it asked.
    known: Position,
    /// It waits until the change is everywhere, and its goal is reached.
    patient: bool,
    answer: Option<Answer>,
    everywhere: bool,
    /// Since when its goal is reached.
    reached: Option<Instant>,
    /// Since when it has been without an answer on a node that has left.
    stranded: Option<Instant>,
    /// There is news for it.
    has_news: bool,
    /// What people are told beside its outcome.
    remarks: Vec<String>,
    /// By this name it is asked for what it waits.
    waiter: String,
    /// In words.
    waits_for: Option<String>,
    /// What was typed.
    command: String,
}

impl Waiting {
    pub(super) const fn new(whom: Whom, goal: Option<Goal>, patient: bool) -> Self {
        Self {
            whom,
            goal,
            known: Position::START,
            patient,
            answer: None,
            everywhere: false,
            reached: None,
            stranded: None,
            has_news: false,
            remarks: Vec::new(),
            waiter: String::new(),
            waits_for: None,
            command: String::new(),
        }
    }
}

/// All who wait.
#[derive(Debug, Default)]
pub(super) struct People {
    next: u64,
    /// Boxed: whoever comes or goes moves all behind them.
    waiting: BTreeMap<u64, Box<Waiting>>,
    /// What has been asked for since the node was last told: it judges all of it at once.
    pub(super) asked: Vec<(u64, Request)>,
    /// Reads that wait until the replica is known to be the latest.
    pub(super) barriers: Barriers,
    /// New nodes that have come too early.
    pub(super) early: Vec<Early>,
    /// All are looked at then: who has gone, and whose time is over.
    look_at: Instant,
    /// Random bits for the next requests: the OS is asked for many at a time.
    random: Vec<[u8; 16]>,
}

impl People {
    fn random(&mut self) -> [u8; 16] {
        if self.random.is_empty()
            && let Ok(bytes) = crate::service::random::bytes::<1024>()
        {
            self.random.extend(bytes.as_chunks().0);
        }
        self.random.pop().unwrap_or_default()
    }

    pub(super) fn take(&mut self, waiting: Waiting) -> u64 {
        let ticket = self.ticket();
        self.waiting.insert(ticket, Box::new(waiting));
        ticket
    }

    /// A new number for a request to the owner.
    pub(super) const fn ticket(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.len() == self.late().count()
            && self.early.is_empty()
            && self.barriers.is_empty()
    }

    /// What has been asked for by somebody who has gone without an answer.
    pub(super) fn late(&self) -> impl Iterator<Item = &String> {
        self.waiting.values().filter_map(|one| match &one.whom {
            Whom::Late(command) => Some(command),
            Whom::Person(..) | Whom::Guest(..) | Whom::Nobody => None,
        })
    }

    /// What the change waits for whose sender calls itself so.
    pub(super) fn waits_for(&self, waiter: &str) -> Option<String> {
        let mut waiting = self.waiting.values().filter(|one| !one.waiter.is_empty());
        waiting.find(|one| one.waiter == waiter)?.waits_for.clone()
    }

    /// Does this node wait for something that it has asked for itself?
    pub(super) fn is_asking(&self) -> bool {
        let mut waiting = self.waiting.values();
        waiting.any(|one| matches!(one.whom, Whom::Nobody))
    }

    pub(super) fn answered(&mut self, ticket: u64, answer: Answer) {
        if let Some(waiting) = self.waiting.get_mut(&ticket) {
            // Who waits until it is everywhere hears of that next.
            let is_half = waiting.patient && matches!(answer, Answer::Done { .. });
            waiting.has_news |= !is_half || waiting.everywhere;
            waiting.answer = Some(answer);
        } else if let Some(of_barrier) = self.barriers.answer_of(ticket) {
            *of_barrier = Some(answer);
        }
    }

    pub(super) fn everywhere(&mut self, ticket: u64) {
        if let Some(waiting) = self.waiting.get_mut(&ticket) {
            waiting.everywhere = true;
            waiting.has_news = true;
        }
    }
}

impl Service {
    pub(super) fn ask(&mut self, ask: Ask) {
        if let Some(problem) = self.remote_refusal(&ask) {
            return ask.reply.fail(problem);
        }
        match ask.verb {
            Method::Get => self.read(ask),
            Method::Post if super::canvass::is_for_canvass(&ask) => self.canvass(ask),
            Method::Post if !ask.may_change() => ask.reply.fail(only_root()),
            Method::Post if dry_run::is_asked(&ask) => self.change(dry_run::unwrapped(ask)),
            Method::Post if ask.is::<PlanConfig>() => self.plan_config(ask),
            Method::Post if ask.is::<Invite>() && !self.node.has_left() => {
                ask.with(|ask, invite| self.invite(ask, invite));
            }
            Method::Post if ask.is::<InviteWitness>() && !self.node.has_left() => {
                ask.with(|ask, invite| self.invite_witness(ask, &invite));
            }
            Method::Post if ask.is::<ForgetCluster>() => self.forget_cluster(ask),
            Method::Post if ask.is::<ReturnToCluster>() => {
                ask.with(|ask, wish| self.return_to_cluster(ask, &wish));
            }
            Method::Post if ask.is::<GiveUpDisks>() => {
                ask.with(|ask, wish| self.give_up_disks(ask, wish));
            }
            Method::Post if ask.is::<GoAlone>() => self.go_alone(ask),
            Method::Post if ask.is::<Reseat>() => {
                ask.with(|ask, reseat| self.take_seat(ask, reseat));
            }
            Method::Post => self.change(ask),
        }
    }

    fn change(&mut self, ask: Ask) {
        self.change_since(ask, now());
    }

    /// Judges a change that arrived at this time.
    pub(super) fn change_since(&mut self, ask: Ask, since: Instant) {
        if self.node.has_left() {
            return ask.reply.fail(self.left());
        }
        if self.is_put_out() {
            return ask.reply.fail(self.put_out());
        }
        let checked_here = (self.change_of_access(&ask)).or_else(|| self.change_of_level(&ask));
        match checked_here.map_or_else(|| change(&ask), |verb| Ok((verb?, None))) {
            Ok((verb, _)) if self.needs_newer_report(&verb, since) => {
                self.copies.deferred.push((ask, since));
            }
            Ok((verb, goal)) => match self
                .may_use_copy(&verb)
                .and_then(|()| self.wanted_by(&verb))
            {
                Ok(Some(wanted)) => self.ask_beforehand(ask, wanted),
                Ok(None) => self.make_when_disks_allow(ask, verb, goal),
                Err(problem) => ask.reply.fail(problem),
            },
            Err(problem) => ask.reply.fail(problem),
        }
    }

    /// Asks the owner for it. `remarks` are told when it is done.
    pub(super) fn make(&mut self, ask: Ask, verb: Verb, goal: Option<Goal>, remarks: Vec<String>) {
        let terms: Option<Terms> = match ask.body() {
            Ok(terms) => terms,
            Err(problem) => return ask.reply.fail(problem),
        };
        let terms = terms.unwrap_or_default();
        let only_at = match terms.only_at.map(|text| text.parse::<Position>()) {
            None => None,
            Some(Ok(position)) => Some(position),
            Some(Err(_)) => {
                let next =
                    "--if takes a position as `qctl status --json` prints it, such as 7.1234";
                let what = "the value of --if is not a position";
                return ask.reply.fail(Problem::new(code::USAGE, what, next));
            }
        };
        if dry_run::only_looks(&ask) {
            return self.dry_run(ask, Change { verb, only_at }, remarks);
        }
        let patient = !terms.at_once;
        let reason = Some(terms.reason).filter(|reason| !reason.is_empty());
        let reason = reason
            .or_else(|| access::default_reason(&ask))
            .unwrap_or_default();
        let command = late::command(&ask.who.name, &ask.path);
        let request = self.request(verb, ask.who.name.clone(), reason, patient, only_at);
        let whom = Whom::Person(ask.reply, ask.until);
        let mut waiting = Waiting::new(whom, goal, patient);
        waiting.known = request.id.known;
        waiting.remarks = remarks;
        waiting.waiter = terms.waiter;
        waiting.command = command;
        let ticket = self.people.take(waiting);
        self.people.asked.push((ticket, request));
        self.callers.company.asked(now());
    }

    pub(super) fn request(
        &mut self,
        verb: Verb,
        who: String,
        reason: String,
        everywhere: bool,
        only_at: Option<Position>,
    ) -> Request {
        let random = self.people.random();
        Request {
            id: RequestId {
                known: self.node.copy().position(),
                random,
            },
            who,
            reason,
            change: Change { verb, only_at }.to_bytes(),
            everywhere,
        }
    }

    /// Answers everybody for whom there is an answer, or no time left.
    pub(super) fn answer_people(&mut self) {
        if !self.people.early.is_empty() {
            self.admit();
        }
        if self.people.waiting.is_empty() {
            return;
        }
        let at = now();
        let everybody = at >= self.people.look_at;
        if everybody {
            self.people.look_at = at + LOOK;
        }
        // Whether a goal is reached may show in anything that has come.
        let is_due = |one: &Waiting| everybody || one.has_news || one.goal.is_some();
        let due = self.people.waiting.iter().filter(|(_, one)| is_due(one));
        let due: Vec<u64> = due.map(|(ticket, _)| *ticket).collect();
        let (mut answered, mut envelope) = (0, Envelope::default());
        for ticket in due {
            let Some(one) = self.people.waiting.remove(&ticket) else {
                continue;
            };
            let is_person = matches!(one.whom, Whom::Person(..));
            let left = self.answer(at, *one, &mut envelope);
            let waits_on = matches!(&left, Some(one) if matches!(one.whom, Whom::Person(..)));
            answered += usize::from(is_person && !waits_on);
            if let Some(mut one) = left {
                one.has_news = false;
                self.people.waiting.insert(ticket, Box::new(one));
            } else {
                self.node.forget(ticket);
            }
        }
        if answered > 0 {
            self.callers.company.answered(at, answered);
        }
    }

    /// Gives back whoever has to wait on.
    fn answer(&self, now: Instant, waiting: Waiting, envelope: &mut Envelope) -> Option<Waiting> {
        if let Whom::Late(command) = &waiting.whom {
            let Some(answer) = &waiting.answer else {
                return Some(waiting);
            };
            self.answer_late(command, answer);
            return None;
        }
        // No owner can have heard of it.
        let in_vain = waiting.answer.is_none() && !self.node.has_belonged() && self.is_put_out();
        let mut waiting = match waiting.whom {
            Whom::Person(reply, _) if in_vain => {
                reply.fail(self.put_out());
                return None;
            }
            whom @ (Whom::Person(..) | Whom::Guest(..) | Whom::Nobody | Whom::Late(_)) => {
                Waiting { whom, ..waiting }
            }
        };
        if waiting.answer.is_none()
            && self.node.has_left()
            && now >= *waiting.stranded.get_or_insert(now) + LAST_ANSWER_MAX
        {
            let why = "this machine left the cluster before the answer came; ask another node";
            waiting.answer = Some(Answer::Unknown { why: why.into() });
        }
        let waits_for = match &waiting.answer {
            None => Some("the owner of the quorum disk to answer".to_owned()),
            // A node that has left gets no more news, so it would wait for ever.
            Some(Answer::Done { position, .. })
                if waiting.patient
                    && !(waiting.everywhere && self.knows(*position))
                    && !self.node.has_left() =>
            {
                Some("every node to apply it".to_owned())
            }
            Some(Answer::Done { changed, .. }) if waiting.patient => {
                let goal = waiting.goal.as_ref();
                let misses = goal.and_then(|goal| self.misses(goal));
                let since = *waiting.reached.get_or_insert(now);
                match misses {
                    Some(misses) => {
                        waiting.reached = None;
                        Some(misses)
                    }
                    // Many a command ends as soon as it has begun, and a node's report may be about to come.
                    None if *changed && goal.is_some() && now < since + STEADY => {
                        Some("it to remain stable".to_owned())
                    }
                    None => None,
                }
            }
            Some(_) => None,
        };
        if let Some(waits_for) = waits_for {
            if let Whom::Person(reply, until) = &waiting.whom
                && (now >= *until || !reply.is_wanted())
            {
                return self.give_up(waiting, &waits_for);
            }
            waiting.waits_for = Some(waits_for);
            return Some(waiting);
        }
        let goal = waiting.goal.as_ref();
        let result = goal.and_then(|goal| self.result(goal));
        let missed = match (goal, &waiting.answer) {
            (Some(goal), Some(Answer::Done { position, .. })) if waiting.patient => {
                self.has_missed(goal, waiting.known, *position)
            }
            _ => None,
        };
        // The only remark on a drain is about the quorum, which may have returned meanwhile.
        if matches!(goal, Some(Goal::Drained(node)) if self.votes().without(node).is_none()) {
            waiting.remarks.clear();
        }
        match waiting.whom {
            Whom::Person(reply, _) => match waiting.answer {
                Some(Answer::Done { position, changed }) => match missed {
                    Some(missed) => {
                        let outcome = if changed {
                            Outcome::Done
                        } else {
                            Outcome::None
                        };
                        reply.fail(Problem { outcome, ..missed });
                    }
                    None => {
                        let changed = Changed {
                            changed,
                            position: position.to_string(),
                            everywhere: waiting.everywhere,
                            result,
                            remarks: if changed { waiting.remarks } else { Vec::new() },
                        };
                        reply.answer_with(envelope, changed);
                    }
                },
                Some(answer) => reply.fail(problem(answer)),
                None => {}
            },
            Whom::Guest(guest, name) => match waiting.answer {
                Some(Answer::Done { .. }) => match self.admission(&name) {
                    Some(admission) => {
                        guest.welcome(serde_json::to_vec(&admission).unwrap_or_default());
                    }
                    None => {
                        let whom = Whom::Guest(guest, name);
                        return Some(Waiting { whom, ..waiting });
                    }
                },
                Some(answer) => guest.refuse(&problem(answer).message),
                None => {}
            },
            Whom::Nobody | Whom::Late(_) => {}
        }
        None
    }

    /// Has this node's own copy got as far? It may have become a member a moment ago.
    fn knows(&self, position: Position) -> bool {
        self.node.copy().reached(position) != Reached::NotYet
    }

    fn give_up(&self, waiting: Waiting, waits_for: &str) -> Option<Waiting> {
        let done = matches!(waiting.answer, Some(Answer::Done { .. }));
        let Waiting { whom, command, .. } = waiting;
        let mut kept = None;
        if let Whom::Person(reply, _) = whom {
            let stays = !done && reply.is_wanted() && self.people.late().count() < late::LATE_MAX;
            let (what, next) = if done {
                let what = format!("the change is in the log; it still waits for {waits_for}");
                (what, "qctl status   (shows the result)")
            } else if stays {
                kept = Some(Waiting::new(Whom::Late(command), None, false));
                let what = format!(
                    "no answer in time: it waits for {waits_for}, and will be applied then"
                );
                (
                    what,
                    "qctl events   (reports the result); to undo it, request the opposite change",
                )
            } else {
                let what = format!("no answer in time: it waits for {waits_for}");
                (what, "qctl status   (shows the result)")
            };
            reply.fail(Problem {
                code: TIMED_OUT,
                outcome: if done {
                    Outcome::Done
                } else {
                    Outcome::Unknown
                },
                message: what,
                next: next.to_owned(),
            });
        }
        kept
    }
}

/// A node that has left asks no owner again, so only an answer that is under way can still come.
const LAST_ANSWER_MAX: Duration = Duration::from_secs(2);

/// Who waits for news is looked at so often without any.
const LOOK: Duration = Duration::from_millis(20);

pub(super) fn only_root() -> Problem {
    let next = "repeat the command with sudo";
    Problem::new(code::REFUSED, "only root may change the cluster", next)
}

/// An answer that is no "done".
fn problem(answer: Answer) -> Problem {
    match answer {
        Answer::Refused { refusal } => Problem::new(refusal.code, refusal.text, ""),
        Answer::TooOld => Problem {
            code: UNKNOWN,
            outcome: Outcome::Unknown,
            message: "it is no longer known whether the change was applied".into(),
            next: "check qctl status, then repeat the command if needed".into(),
        },
        Answer::Unknown { why } => Problem {
            code: UNKNOWN,
            outcome: Outcome::Unknown,
            message: why,
            next: "qctl status".into(),
        },
        Answer::Done { .. } => Problem::new(0, "done", ""),
    }
}
