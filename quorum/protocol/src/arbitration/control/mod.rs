//! Everything that an arbiter decides around its machine, so that its threads only wait and send.
//!
//! ```text
//!   messages ──receive──► queues, one lane per path ──next_step──► step
//!                                                                   │ apply
//!   orders ◄──poll_order── the term's state ◄── outputs ◄──────── machine
//! ```
//!
//! | decision | where |
//! |---|---|
//! | the order of inputs | [`Control::next_step`] |
//! | a command's timeout, and which answers repeat it | `lane` |
//! | when an owner times a reservation change | `rehearsal::changes` |
//! | when a proof is void; when ownership is suspended or revoked | this file, `term_state` |
//!
//! A driver passes on what it has received, applies the next step if there is one, and carries out
//! all orders. It sleeps until [`Control::next_deadline`] only if there was no step. The real
//! arbiter and the simulator both do exactly that. The machine stays with the driver, so that the
//! simulator can observe it between any two calls.
//!
//! Invariants:
//! * A proof that arrives after the last one has expired is void, and the arbiter stops as after a
//!   loss. If the term outlasts pauses, the proof begins a new term instead.
//! * A release or a hand-over revokes the term before it reaches the machine.
//! * The term is suspended while the disk is retaken after a power loss.
//! * No path becomes writable while a report of the block layer is waiting.
//! * Nothing is ordered after the arbiter has stopped.

mod io;
mod lane;
mod term_state;
#[cfg(test)]
mod tests;

pub use io::{LogQuery, Message, Order, Request, Step};
pub use term_state::{Extension, TermState, Terms, WriteAccess};

use super::rehearsal::{ChangeEvidence, ChangeTimer};
use super::{
    Arbitration, Event, Guard, Input, Output, PathId, PathReport, Setup, Stage, Status, Stopped,
};
use crate::times::Times;
use crate::{Instant, Machine as _};
use lane::{Lane, Queues, Returned};
use scsi::reservation::Key;
use std::collections::VecDeque;
use std::time::Duration;

/// Minimum interval between two reports of a slow disk.
const SLOW_REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The decisions between an arbiter's machine and its threads.
#[derive(Clone, Debug)]
pub struct Control {
    times: Times,
    outlasts_pauses: bool,
    repeats_transitions: bool,
    lanes: Vec<Lane>,
    changes: ChangeTimer,
    inbox: Inbox,
    queues: Queues,
    /// The outputs of the last step that have not become orders yet.
    outputs: VecDeque<Output>,
    /// Whether the last step was a tick.
    has_ticked: bool,
    /// Whether the term has yet to follow the machine's status after the last step.
    is_term_stale: bool,
    proved_until: Instant,
    /// When a stall was detected, until a round that was sent since has been clean.
    stalled_at: Option<Instant>,
    slow_reported_at: Option<Instant>,
    ended: Option<Stopped>,
}

/// What has been received, in the order of priority.
#[derive(Clone, Debug, Default)]
struct Inbox {
    ends_term: bool,
    /// Requests that concern the take or the reservation.
    urgent: VecDeque<Step>,
    path_updates: VecDeque<Step>,
    returned: VecDeque<(PathId, Returned)>,
    log_replies: VecDeque<Input>,
    parks: bool,
    is_handed_over: bool,
    releases: bool,
    serials: Option<(u32, u32)>,
}

impl Control {
    /// Builds an arbiter. Its first step starts the machine.
    ///
    /// # Panics
    /// If the setup has no path.
    #[must_use]
    pub fn new(setup: Setup) -> (Self, Arbitration) {
        let mut control = Self {
            times: setup.config.times,
            outlasts_pauses: setup.outlasts_pauses,
            repeats_transitions: setup.config.guards.stands(Guard::TransitionIsRepeated),
            lanes: (0..setup.config.paths).map(PathId).map(Lane::new).collect(),
            changes: ChangeTimer::new(
                setup.config.mode,
                setup.config.times.command_bound,
                setup.rehearses_changes,
            ),
            inbox: Inbox::default(),
            queues: Queues::default(),
            outputs: VecDeque::new(),
            has_ticked: false,
            is_term_stale: false,
            proved_until: Instant::ZERO,
            stalled_at: None,
            slow_reported_at: None,
            ended: None,
        };
        // The machine asks for serials after it has read the disk's keys, so that a stale
        // high-water mark is noticed before any serial is used.
        let start = Input::Start { serials: (0, 0) };
        control.inbox.urgent.push_back(Step::Input(start));
        (control, setup.build())
    }

    /// Returns why the arbiter has stopped, if it has.
    #[must_use]
    pub const fn ended(&self) -> Option<&Stopped> {
        self.ended.as_ref()
    }

    /// Returns what is known about the time of a reservation change.
    #[must_use]
    pub const fn change_evidence(&self) -> ChangeEvidence {
        self.changes.evidence()
    }

    /// Accepts a message, which takes effect in a later step unless it only records a fact.
    pub fn receive(&mut self, machine: &mut Arbitration, terms: &mut impl Terms, message: Message) {
        let inbox = &mut self.inbox;
        match message {
            Message::Returned {
                path,
                sent_at,
                at,
                exchange,
            } => {
                let returned = Returned {
                    sent_at,
                    at,
                    exchange,
                };
                inbox.returned.push_back((path, returned));
            }
            Message::LogReply(input) => inbox.log_replies.push_back(input),
            Message::Serials(serials) => inbox.serials = Some(serials),
            Message::Path(path, report) => inbox.path_updates.push_back(Step::Path(path, report)),
            Message::PathAdded => inbox.path_updates.push_back(Step::AddPath),
            Message::ClocksChecked { at, has_stalled } => {
                if has_stalled {
                    self.stalled_at = Some(at);
                    self.queues.ready.push_front(Input::Stalled);
                }
                terms.update(|term, _| term.record_clock_check(at, has_stalled));
            }
            // An owner that should have a watchdog must not run without it.
            Message::WatchdogNotArmed => self.queues.ready.push_back(Input::Release),
            Message::Request(request) => inbox.accept(machine, &mut self.changes, request),
        }
    }

    /// Returns the next step, or `None` if there is nothing to do before the deadline or a message.
    /// There may be orders in either case.
    ///
    /// Answers come before a tick, so that a late thread does not take them for lost. A tick comes
    /// before the client's requests, so that a busy client cannot starve the owner's rounds.
    pub fn next_step(&mut self, machine: &Arbitration, now: Instant) -> Option<Step> {
        let inbox = &mut self.inbox;
        if self.ended.is_some() {
            return None;
        }
        if std::mem::take(&mut inbox.ends_term) {
            return Some(Step::EndTerm);
        }
        if let Some(step) = (inbox.urgent.pop_front()).or_else(|| inbox.path_updates.pop_front()) {
            return Some(step);
        }
        self.next_input(machine, now).map(Step::Input)
    }

    fn next_input(&mut self, machine: &Arbitration, now: Instant) -> Option<Input> {
        while self.queues.ready.is_empty()
            && let Some((path, returned)) = self.inbox.returned.pop_front()
        {
            self.on_returned(machine, path, returned);
        }
        if self.queues.ready.is_empty() {
            for lane in &mut self.lanes {
                lane.check_deadline(now, &mut self.queues);
            }
        }
        let is_due = || machine.next_deadline().is_some_and(|due| due <= now);
        let inbox = &mut self.inbox;
        (self.queues.ready.pop_front())
            .or_else(|| is_due().then_some(Input::Tick))
            .or_else(|| inbox.log_replies.pop_front())
            .or_else(|| std::mem::take(&mut inbox.parks).then_some(Input::Park))
            .or_else(|| std::mem::take(&mut inbox.is_handed_over).then_some(Input::HandedOver))
            .or_else(|| std::mem::take(&mut inbox.releases).then_some(Input::Release))
            .or_else(|| (inbox.serials.take()).map(|serials| Input::Serials { serials }))
    }

    fn on_returned(&mut self, machine: &Arbitration, path: PathId, returned: Returned) {
        let (index, at) = (usize::from(path.0), returned.at);
        // An owner reads on all paths at once. Anyone else sends one command at a time, so waiting
        // for this path would delay one that may work.
        let owns = matches!(machine.stage(), Stage::Held | Stage::Owner);
        let delays_another = !owns && self.lanes.iter().any(Lane::is_promising);
        let awaits_transition = self.repeats_transitions && !delays_another;
        let took = self.lanes[index].on_returned(returned, awaits_transition, &mut self.queues);
        let allowed = self.times.round_trip + self.times.lateness;
        let is_recent = |reported: Instant| at.saturating_since(reported) < SLOW_REPORT_INTERVAL;
        if let Some(took) = took.filter(|took| *took > allowed)
            && !self.slow_reported_at.is_some_and(is_recent)
        {
            self.slow_reported_at = Some(at);
            self.queues.orders.push_back(Order::ReportSlow {
                path,
                took,
                allowed,
            });
        }
    }

    /// Returns when [`Self::next_step`] must be called again, unless a message arrives first.
    #[must_use]
    pub fn next_deadline(&self, machine: &Arbitration) -> Option<Instant> {
        let lanes = self.lanes.iter().filter_map(Lane::deadline);
        let due = machine.next_deadline().into_iter().chain(lanes).min();
        due.filter(|_| self.ended.is_none())
    }

    /// Passes a step to the machine. Carry out all orders afterwards.
    pub fn apply(
        &mut self,
        machine: &mut Arbitration,
        terms: &mut impl Terms,
        now: Instant,
        step: Step,
    ) {
        self.has_ticked = matches!(step, Step::Input(Input::Tick));
        match step {
            Step::Input(input) => {
                // The client has revoked the term that it knew, but a new one may have begun since.
                let gives_up = matches!(input, Input::Release | Input::Park);
                if gives_up {
                    terms.update(|term, _| term.revoke());
                }
                self.time_changes(machine, now, &input);
                machine.handle(now, input);
                // The client has stopped its work, and no proof pets the watchdog during that wait.
                if gives_up && waits_for_successor(machine) {
                    self.queues.orders.push_back(Order::DisarmWatchdog);
                }
            }
            Step::Path(path, report) => machine.report_path(now, path, report),
            Step::AddPath => {
                let id = u16::try_from(self.lanes.len()).expect("the driver limits the paths");
                self.lanes.push(Lane::new(PathId(id)));
                machine.add_path(now);
            }
            Step::EndTerm => machine.end_term(now),
            Step::DiskWasReset => machine.disk_was_reset(now),
            Step::AllowContending => machine.allow_contending(now),
            Step::Permit => machine.permit(now),
        }
        self.queues.orders.push_back(Order::StoreLineage);
        // This precedes the outputs, because the log is claimed as soon as `Held` is reported.
        if self.inbox.path_updates.is_empty() {
            let holds = matches!(machine.stage(), Stage::Held | Stage::Owner);
            let paths = holds.then(|| machine.writable_paths());
            self.queues.orders.push_back(Order::SetWritablePaths(paths));
        }
        self.outputs.extend(machine.drain());
        self.is_term_stale = true;
    }

    /// Times the command that `input` answers, and lets the machine know whether a change is due.
    fn time_changes(&mut self, machine: &mut Arbitration, now: Instant, input: &Input) {
        if let Input::Answer {
            id,
            sent_at,
            exchange,
        } = input
            && let super::Machine::Persistent(machine) = &mut machine.0
        {
            self.changes.on_answer(now, *id, *sent_at, &exchange.answer);
            self.changes.set_hindrance(machine.change_hindrance());
            machine.set_change_due(self.changes.is_due(now));
        }
    }

    /// Returns the outputs of the last step that have not become orders yet, for an observer.
    pub fn pending_outputs(&self) -> impl Iterator<Item = &Output> {
        self.outputs.iter()
    }

    /// Returns the next order. The term changes along the way, so that the receiver of an event
    /// finds the term as that event has left it.
    pub fn poll_order(
        &mut self,
        machine: &Arbitration,
        terms: &mut impl Terms,
        now: Instant,
    ) -> Option<Order> {
        loop {
            if let Some(order) = self.queues.orders.pop_front() {
                return Some(order);
            }
            match self.outputs.pop_front().filter(|_| self.ended.is_none()) {
                Some(output) => self.on_output(machine, terms, now, output),
                None => break,
            }
        }
        if std::mem::take(&mut self.is_term_stale) {
            terms.update(|term, _| follow_machine(term, machine));
        }
        None
    }

    fn on_output(
        &mut self,
        machine: &Arbitration,
        terms: &mut impl Terms,
        now: Instant,
        output: Output,
    ) {
        let order = match output {
            Output::Perform {
                id,
                path,
                verb,
                bound,
            } => {
                self.changes.on_sent(path, id, &verb);
                if machine.timed_change() == Some(id) {
                    self.changes.on_rehearsal_sent(now, id);
                }
                let lane = &mut self.lanes[usize::from(path.0)];
                return lane.perform(now, id, verb, bound, &mut self.queues);
            }
            Output::ProvedUntil(until) => return self.on_proof(machine, terms, now, until),
            Output::Event(event) => {
                self.changes.on_event(&event);
                return self.on_event(machine, terms, now, event);
            }
            Output::NeedSerials => Order::NeedSerials,
            Output::ReadMark { id } if self.has_ticked => Order::ReadLog(LogQuery::Poll(id)),
            Output::ReadMark { id } => Order::ReadLog(LogQuery::Mark(id)),
            Output::ReadEpoch { id } => Order::ReadLog(LogQuery::Epoch(id)),
        };
        self.queues.orders.push_back(order);
    }

    fn on_proof(
        &mut self,
        machine: &Arbitration,
        terms: &mut impl Terms,
        now: Instant,
        until: Instant,
    ) {
        self.proved_until = until;
        self.stalled_at
            .take_if(|at| until >= *at + self.times.self_stop);
        let is_after_stall = self.stalled_at.is_none();
        let extended = terms.update(|term, at| {
            let extension = term.extend(at, until);
            term.has_stalled &= !(is_after_stall && extension == Extension::Extended);
            (extension, *term)
        });
        let extends_term = match extended {
            None => false,
            // While the disk is being released, the watchdog must still be petted.
            Some((Extension::Extended | Extension::GivenUp, _)) => true,
            Some((Extension::TooLate, old)) if self.outlasts_pauses && old.is_owner => {
                self.begin_term(machine, terms, now, old.key, true);
                false
            }
            // The machine does not know that the timer has fired, and must not keep defending.
            Some((Extension::TooLate, old)) => {
                let age = now.saturating_since(old.last_proof());
                let stopped = Event::Stopped(Stopped::SelfStop { age });
                return self.on_event(machine, terms, now, stopped);
            }
        };
        self.queues.orders.push_back(Order::Proved {
            until,
            extends_term,
        });
    }

    fn on_event(
        &mut self,
        machine: &Arbitration,
        terms: &mut impl Terms,
        now: Instant,
        event: Event,
    ) {
        if let Event::Held { key, .. } = &event {
            self.begin_term(machine, terms, now, *key, false);
        } else if let Event::Owner { .. } = &event {
            terms.update(|term, _| term.is_owner = true);
        } else if let Event::Retaken { key } = &event {
            terms.update(|term, _| term.key = Some(*key));
        } else if let Event::Stopped(why) = &event {
            terms.update(|term, _| term.revoke());
            if matches!(why, Stopped::Released { .. } | Stopped::Parked) {
                self.queues.orders.push_back(Order::DisarmWatchdog);
            }
            self.ended = Some(why.clone());
        }
        self.queues.orders.push_back(Order::Report(event));
    }

    fn begin_term(
        &mut self,
        machine: &Arbitration,
        terms: &mut impl Terms,
        now: Instant,
        key: Option<Key>,
        is_owner: bool,
    ) {
        let mut term = TermState::new(now, key, self.proved_until, &self.times);
        term.is_owner = is_owner;
        // The commands that won the disk may have been sent before a stall.
        term.has_stalled = self.stalled_at.is_some();
        follow_machine(&mut term, machine);
        terms.begin(term);
        // A round has just been clean, so the times leave room for this delay.
        let within = self.times.lateness;
        self.queues.orders.push_back(Order::ArmWatchdog(within));
    }
}

impl Inbox {
    fn accept(&mut self, machine: &mut Arbitration, changes: &mut ChangeTimer, request: Request) {
        match request {
            Request::Fed(at) => machine.record_client_alive(at),
            Request::SetReachable(is_reachable) => machine.set_reachable(is_reachable),
            Request::SetMarks(marks) => machine.set_marks(marks),
            Request::TimeChange => changes.request(),
            Request::EndTerm => self.ends_term = true,
            Request::DiskWasReset => self.urgent.push_back(Step::DiskWasReset),
            Request::AllowContending => self.urgent.push_back(Step::AllowContending),
            Request::Permit => self.urgent.push_back(Step::Permit),
            Request::AllowOpening => {
                if let super::Machine::Persistent(machine) = &mut machine.0 {
                    machine.allow_opening();
                }
            }
            Request::AllowMark => {
                if let super::Machine::Persistent(machine) = &mut machine.0 {
                    machine.allow_mark();
                }
            }
            Request::NameSuccessor(node) => {
                if let super::Machine::Persistent(machine) = &mut machine.0 {
                    machine.name_successor(node);
                }
            }
            Request::Park => self.parks = true,
            Request::HandedOver => self.is_handed_over = true,
            Request::Release { unresolved_write } => {
                // The machine must know of a lost write before it decides to open the disk.
                let lost = unresolved_write.map(|path| Step::Path(path, PathReport::WriteLost));
                self.path_updates.extend(lost);
                self.releases = true;
            }
        }
    }
}

fn waits_for_successor(machine: &Arbitration) -> bool {
    matches!(&machine.0, super::Machine::Persistent(machine) if machine.waits_for_successor())
}

/// Suspends, continues or revokes a term, as the machine's status demands.
fn follow_machine(term: &mut TermState, machine: &Arbitration) {
    match machine.status() {
        Status::Held | Status::Owner => {
            term.is_retaking = false;
            term.can_outlast_pause = machine.can_outlast_pause();
            term.succession = machine.succession().unwrap_or(term.succession);
        }
        Status::Retaking => term.is_retaking = true,
        // The term has ended, even if releasing the disk takes more time.
        Status::Idle | Status::Contending | Status::Leaving | Status::Stopped(_) => term.revoke(),
    }
}
