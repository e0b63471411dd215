//! Tests of what the simulator cannot show, because its threads are never late between two calls.

use super::super::setup::Setup;
use super::super::{Arbitration, Config, Event, Input, Mode, NodeNumber, PathId, Stopped};
use super::{Control, Message, Order, Request, Step, TermState, Terms, WriteAccess};
use crate::Instant;
use crate::times::{Profile, Times};
use scsi::reservation::{Answer, Capabilities, PersistentState, Reply, Uncertainty, Unsent, Verb};
use std::time::Duration;

const TIMES: Times = Profile::Default.times(Mode::Spc2);

/// The latest term, and the time that is read under its lock.
#[derive(Default)]
struct Term(Option<TermState>, Instant);

impl Terms for Term {
    fn begin(&mut self, term: TermState) {
        self.0 = Some(term);
    }

    fn update<T>(&mut self, act: impl FnOnce(&mut TermState, Instant) -> T) -> Option<T> {
        Some(act(self.0.as_mut()?, self.1))
    }
}

/// An arbiter under SCSI-2, whose disk needs no state.
struct Bench {
    control: Control,
    machine: Arbitration,
    term: Term,
    now: Instant,
    sent: Option<Verb>,
    answers: Vec<Answer>,
    orders: Vec<Order>,
}

impl Bench {
    fn new() -> Self {
        let config = Config::new(Mode::Spc2, "bench", NodeNumber(1), TIMES);
        let (control, machine) = Control::new(Setup::plain(config));
        let mut bench = Self {
            control,
            machine,
            term: Term::default(),
            now: Instant::ZERO,
            sent: None,
            answers: Vec::new(),
            orders: Vec::new(),
        };
        bench.settle();
        bench
    }

    fn owning() -> Self {
        let mut bench = Self::new();
        while bench.term.0.is_none_or(|term| !term.is_owner) {
            assert!(bench.orders.len() < 1000, "{:?}", &bench.orders[..60]);
            bench.send(Message::Request(Request::Fed(bench.now)));
            if bench.sent.is_some() {
                bench.answer();
            } else {
                bench.wait();
            }
        }
        bench
    }

    fn settle(&mut self) {
        self.term.1 = self.term.1.max(self.now);
        loop {
            let step = self.control.next_step(&self.machine, self.now);
            if let Some(Step::Input(Input::Answer { exchange, .. })) = &step {
                self.answers.push(exchange.answer.clone());
            }
            let is_idle = step.is_none();
            if let Some(step) = step {
                (self.control).apply(&mut self.machine, &mut self.term, self.now, step);
            }
            while let Some(order) =
                (self.control).poll_order(&self.machine, &mut self.term, self.now)
            {
                if let Order::Send { verb, .. } = &order {
                    assert_eq!(self.sent.replace(verb.clone()), None);
                }
                self.orders.push(order);
            }
            if is_idle {
                return;
            }
        }
    }

    fn send(&mut self, message: Message) {
        (self.control).receive(&mut self.machine, &mut self.term, message);
        self.settle();
    }

    fn wait(&mut self) {
        self.now = self.control.next_deadline(&self.machine).unwrap();
        self.settle();
    }

    fn answer(&mut self) {
        let verb = self.sent.take().unwrap();
        let reply = if verb == Verb::ReadCapabilities {
            Reply::Capabilities(Capabilities::default())
        } else if verb == Verb::ReadState {
            Reply::State(PersistentState::default())
        } else {
            Reply::Good
        };
        self.send(Message::Returned {
            path: PathId(0),
            sent_at: self.now,
            at: self.now,
            exchange: Answer::Done(reply).into(),
        });
    }

    fn write_access(&self) -> WriteAccess {
        self.term.0.unwrap().write_access(self.now)
    }
}

#[test]
fn hung_command_times_out_and_keeps_its_path_busy_until_it_returns() {
    let mut bench = Bench::new();
    bench.wait();
    bench.wait();
    let unknown = Answer::OutcomeUnknown(Uncertainty::TimedOut);
    assert_eq!(bench.answers, [unknown, Answer::NotSent(Unsent::Busy)]);
    bench.answer();
    assert_eq!(bench.answers.len(), 2, "it has been answered for");
    assert!(matches!(
        bench.orders.last(),
        Some(Order::ReportBack { .. })
    ));
    bench.wait();
    assert!(bench.sent.is_some());
}

#[test]
fn proof_is_void_if_a_client_may_have_seen_the_last_one_expire() {
    let mut bench = Bench::owning();
    bench.wait();
    bench.term.1 = bench.now + TIMES.self_stop;
    bench.answer();
    assert!(matches!(
        bench.control.ended(),
        Some(Stopped::SelfStop { .. })
    ));
    assert!(matches!(
        bench.orders.last(),
        Some(Order::Report(Event::Stopped(_)))
    ));
    assert_eq!(bench.write_access(), WriteAccess::Denied);
}

#[test]
fn after_a_stall_a_write_waits_for_a_round_that_was_sent_since() {
    let mut bench = Bench::owning();
    bench.now = bench.now + Duration::from_millis(1);
    let (at, has_stalled) = (bench.now, true);
    bench.send(Message::ClocksChecked { at, has_stalled });
    assert_eq!(bench.write_access(), WriteAccess::Wait);
    bench.answer();
    assert_eq!(bench.write_access(), WriteAccess::Granted);
}

#[test]
fn owner_without_its_watchdog_gives_the_disk_up() {
    let mut bench = Bench::owning();
    bench.send(Message::WatchdogNotArmed);
    assert_eq!(bench.write_access(), WriteAccess::Denied);
    while bench.control.ended().is_none() {
        bench.answer();
    }
    assert!(matches!(
        bench.control.ended(),
        Some(Stopped::Released { .. })
    ));
}
