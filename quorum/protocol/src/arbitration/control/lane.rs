//! The commands of one path: when one times out, and which answers repeat it.
//!
//! ```text
//!   Idle --perform--> Sent --returned--> Idle
//!                     | ^ |
//!    transient answer | | +--no return in time--> Hung --returned--> Idle
//!                     v |
//!                   Pausing
//! ```
//!
//! Invariants:
//! * A path has one command in flight, and each command of the machine gets exactly one answer.
//! * A command that has not returned after its timeout and a margin has an unknown outcome. Until
//!   it does return, all further commands are answered with "not sent, busy".
//! * An answer carries the send time of the first try, and the attentions of all tries.

use super::super::{CommandId, Input, PathId};
use super::Order;
use crate::Instant;
use scsi::procedures::transient::{Transient, Tries, outcome_of};
use scsi::reservation::{Answer, Attention, Exchange, Uncertainty, Unsent, Verb};
use std::collections::VecDeque;
use std::time::Duration;

/// Extra time beyond a command's timeout. A device enforces the timeout itself, but its thread may
/// run late.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(50);

/// What the lanes produce.
#[derive(Clone, Debug, Default)]
pub(super) struct Queues {
    /// The inputs that are ready for the machine, in order.
    pub(super) ready: VecDeque<Input>,
    pub(super) orders: VecDeque<Order>,
}

/// The state of one path.
#[derive(Clone, Debug)]
pub(super) struct Lane {
    path: PathId,
    state: State,
    /// Whether the last answer on this path shows that it does not work at present.
    is_failing: bool,
}

#[derive(Clone, Debug)]
enum State {
    Idle,
    Sent(Command),
    /// The last try has had this transient answer, and the next is due at this time.
    Pausing(Command, Answer, Instant),
    /// The command was given up at this time, but has not returned.
    Hung(Instant),
}

#[derive(Clone, Debug)]
struct Command {
    id: CommandId,
    verb: Verb,
    handed_at: Instant,
    given_up_at: Instant,
    /// When the first try was sent, once it has returned.
    sent_at: Option<Instant>,
    tries: Tries,
    attentions: Vec<Attention>,
}

/// A try that has returned from the device.
#[derive(Clone, Debug)]
pub(super) struct Returned {
    pub(super) sent_at: Instant,
    pub(super) at: Instant,
    pub(super) exchange: Exchange,
}

impl Lane {
    pub(super) const fn new(path: PathId) -> Self {
        Self {
            path,
            state: State::Idle,
            is_failing: false,
        }
    }

    /// Returns whether nothing speaks against sending a command on this path now.
    pub(super) const fn is_promising(&self) -> bool {
        matches!(self.state, State::Idle) && !self.is_failing
    }

    /// Begins a command of the machine.
    pub(super) fn perform(
        &mut self,
        now: Instant,
        id: CommandId,
        verb: Verb,
        timeout: Duration,
        queues: &mut Queues,
    ) {
        if !matches!(self.state, State::Idle) {
            return queues.ready.push_back(Input::Answer {
                id,
                sent_at: now,
                exchange: Answer::NotSent(Unsent::Busy).into(),
            });
        }
        let command = Command {
            id,
            verb,
            handed_at: now,
            given_up_at: now + timeout + TIMEOUT_MARGIN,
            sent_at: None,
            tries: Tries::within(timeout),
            attentions: Vec::new(),
        };
        self.send(command, timeout, queues);
    }

    fn send(&mut self, command: Command, timeout: Duration, queues: &mut Queues) {
        queues.orders.push_back(Order::Send {
            path: self.path,
            verb: command.verb.clone(),
            timeout,
        });
        self.state = State::Sent(command);
    }

    /// Handles a try that has returned. `awaits_transition` is whether a controller's transition
    /// is waited for on this path. Returns how long a successful command other than a reset took.
    pub(super) fn on_returned(
        &mut self,
        returned: Returned,
        awaits_transition: bool,
        queues: &mut Queues,
    ) -> Option<Duration> {
        let mut command = match std::mem::replace(&mut self.state, State::Idle) {
            State::Sent(command) => command,
            State::Hung(given_up_at) => {
                let (path, late_by) = (self.path, returned.at.saturating_since(given_up_at));
                queues.orders.push_back(Order::ReportBack { path, late_by });
                return None;
            }
            State::Idle | State::Pausing(..) => panic!("a path has returned a command twice"),
        };
        let sent_at = *command.sent_at.get_or_insert(returned.sent_at);
        command.attentions.extend(returned.exchange.attentions);
        let answer = outcome_of(&command.verb, returned.exchange.answer);
        self.is_failing = !matches!(
            answer,
            Answer::Done(_) | Answer::Conflict { .. } | Answer::Attention(_) | Answer::Unsupported
        );
        let repeats = Transient::of(&command.verb, &answer)
            .is_some_and(|why| why == Transient::Busy || awaits_transition);
        if repeats {
            let until = returned.at + command.tries.next_pause();
            self.state = State::Pausing(command, answer, until);
            return None;
        }
        // The times have a separate allowance for a reset.
        let is_timed =
            matches!(answer, Answer::Done(_)) && !matches!(command.verb, Verb::Reset { .. });
        queues.ready.push_back(command.answer(answer));
        is_timed.then(|| returned.at.saturating_since(sent_at))
    }

    /// Returns when the command in flight times out, or when its next try is due.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        match &self.state {
            State::Sent(command) => Some(command.given_up_at),
            State::Pausing(_, _, until) => Some(*until),
            State::Idle | State::Hung(_) => None,
        }
    }

    /// Gives a command up, or tries it again, if that is due.
    pub(super) fn check_deadline(&mut self, now: Instant, queues: &mut Queues) {
        if self.deadline().is_none_or(|due| now < due) {
            return;
        }
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Sent(command) => {
                let (path, verb) = (self.path, command.verb.name());
                queues.orders.push_back(Order::ReportHung { path, verb });
                (self.state, self.is_failing) = (State::Hung(command.given_up_at), true);
                let unknown = Answer::OutcomeUnknown(Uncertainty::TimedOut);
                queues.ready.push_back(command.answer(unknown));
            }
            State::Pausing(command, answer, _) => {
                let elapsed = now.saturating_since(command.handed_at);
                match command.tries.time_left(elapsed) {
                    Some(left) => self.send(command, left, queues),
                    None => queues.ready.push_back(command.answer(answer)),
                }
            }
            other @ (State::Idle | State::Hung(_)) => self.state = other,
        }
    }
}

impl Command {
    fn answer(self, answer: Answer) -> Input {
        Input::Answer {
            id: self.id,
            sent_at: self.sent_at.unwrap_or(self.handed_at),
            exchange: Exchange {
                answer,
                attentions: self.attentions,
            },
        }
    }
}
