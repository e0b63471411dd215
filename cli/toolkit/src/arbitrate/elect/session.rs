//! The loop of `qctl elect`: passes events to [`Lead`], and executes its orders.
//!
//! Invariant: the loop waits neither for the disk, nor for the command, nor for the output.

use super::lead::{Lead, Order, Role};
use super::protocol::{Code, Event, Operation};
use super::socket::{Outbox, Reply};
use super::tasks::Tasks;
use super::{Args, failure};
use crate::arbitrate::printer::Printer;
use crate::arbitrate::record::{Record, What};
use crate::arbitrate::signals::{HAND_OVER_SIGNAL, PARKED_SIGNAL};
use crate::arbitrate::systemd::ServiceManager;
use crate::common::clock::{self, ms};
use crate::common::exit::{Exit, Failure};
use nix::errno::Errno;
use nix::sys::signal::Signal;
use quorum_arbiter::arbiter::now;
use quorum_arbiter::election::{Election, Error, KeyValues, Leader, Pending};
use quorum_arbiter::keeper::{CommandUpdate, Report, SupervisedCommand};
use quorum_protocol::Instant;
use quorum_protocol::times::Times;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::mpsc::Receiver;
use std::task::{Context, Poll};
use std::time::Duration;

/// How long `qctl` waits before it exits for the disk to be handed over.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The status of a command that the kernel has killed together with its keeper.
const KILLED: u8 = 128 + 9;

pub(super) enum Input {
    Request(Operation, Reply),
    /// The task with this number can continue.
    Woken(u64),
    Signal(Signal),
    Command(CommandUpdate),
    Remark(String),
}

pub(super) struct Session<'a> {
    pub(super) args: &'a Args,
    pub(super) node: u8,
    pub(super) times: Times,
    pub(super) election: Rc<Election<KeyValues>>,
    pub(super) command: SupervisedCommand,
    pub(super) outbox: Outbox,
    pub(super) tasks: Tasks,
    pub(super) printer: &'a mut Printer,
    pub(super) manager: ServiceManager,
    pub(super) lead: Lead,
    pub(super) state: State,
}

#[derive(Default)]
pub(super) struct State {
    /// The request that waits for `elected`.
    pub(super) candidacy: Option<Reply>,
    pub(super) campaign: Option<Pending<Result<Leader<KeyValues>, Error>>>,
    pub(super) leader: Option<Leader<KeyValues>>,
    end_of_term: Option<Pending<Error>>,
    /// The request that waits until the next resignation is complete.
    pub(super) resigning: Option<Reply>,
    pub(super) is_stopping: bool,
    /// Why the command has lost the lead, unless it has resigned since.
    loss: Option<String>,
    /// Why this node can never lead.
    failure: Option<Failure>,
}

impl Session<'_> {
    /// Runs until the command and its descendants are gone, and this node has left the disk.
    pub(super) fn run(mut self, inbox: &Receiver<Input>) -> Result<Exit, Failure> {
        let ended = loop {
            self.advance();
            self.manager.ping_watchdog();
            let input = inbox.recv_timeout(self.pause());
            // A term that has ended meanwhile must not serve the request.
            self.advance();
            match input {
                Ok(Input::Request(operation, reply)) => self.on_request(operation, reply),
                Ok(Input::Woken(task)) => self.tasks.poll(task),
                Ok(Input::Signal(signal)) => self.on_signal(signal),
                Ok(Input::Remark(text)) => self.print(What::Remark { text }),
                Ok(Input::Command(update)) => {
                    if let Some(ended) = self.on_command_update(update) {
                        break ended;
                    }
                }
                Err(_timeout) => {}
            }
        };
        self.leave(inbox);
        let status = ended?;
        match (self.state.failure, self.state.loss) {
            (Some(failure), _) => Err(failure),
            (None, Some(reason)) => Err(Failure::new(
                Exit::Lost,
                format!("this node has lost the lead, and its command has not resigned: {reason}"),
                format!(
                    "start qctl again; a command keeps running if it replies to each ping, and \
                     resigns within {} ms of a loss",
                    ms(self.lead.time_to_resign())
                ),
            )),
            (None, None) => Ok(Exit::Command(status)),
        }
    }

    /// Returns how long the loop may sleep. Proofs of ownership do not wake it.
    fn pause(&self) -> Duration {
        let pause = match self.lead.next_deadline() {
            Some(at) => (at.saturating_since(now())).min(self.times.defend_interval / 4),
            None => Duration::MAX,
        };
        let feeding = self.state.leader.as_ref().map(|_| super::FEED_TIMEOUT / 4);
        (pause.min(self.manager.ping_interval())).min(feeding.unwrap_or(Duration::MAX))
    }

    /// Passes the election's results and the time to [`Lead`].
    fn advance(&mut self) {
        let waker = self.tasks.loop_waker();
        let mut context = Context::from_waker(&waker);
        match take_ready(&mut self.state.campaign, &mut context) {
            Some(Ok(leader)) => {
                (self.lead).on_won(now(), leader.fencing_number(), leader.proved_until());
                self.state.end_of_term = Some(leader.lost());
                self.state.leader = Some(leader);
            }
            Some(Err(error)) => {
                self.state.failure = Some(failure(&error));
                self.end_candidacy(error.into());
                self.stop();
            }
            None => {}
        }
        if let Some(why) = take_ready(&mut self.state.end_of_term, &mut context) {
            self.lead.on_lost(now(), why.for_command_line().0);
        }
        if let Some(leader) = &self.state.leader {
            leader.feed();
            self.lead.on_tick(now(), leader.proved_until());
        }
        self.execute_orders();
    }

    pub(super) fn execute_orders(&mut self) {
        while let Some(order) = self.lead.next_order() {
            match order {
                Order::Arm(until) => self.command.arm(until),
                Order::Prolong(until) => self.command.prolong(until),
                Order::KillKeeper => self.command.kill_keeper(),
                Order::Announce { term } => {
                    let resign_within_ms = ms(self.lead.time_to_resign());
                    self.end_candidacy(Event::Elected {
                        term,
                        resign_within_ms,
                    });
                    self.manager.set_status(&format!("leader in term {term}"));
                }
                Order::Ping => self.outbox.notify(Event::Ping),
                Order::ReportLoss { term, reason } => {
                    let text = format!("the lead of term {term} is lost: {reason}");
                    self.state.loss = Some(reason.clone());
                    self.outbox.notify(Event::Lost { term, reason });
                    self.print(What::Remark { text });
                }
                Order::Resign => self.resign(),
                Order::CampaignAgain => self.campaign(),
            }
        }
    }

    pub(super) fn campaign(&mut self) {
        self.state.campaign = Some(self.election.campaign());
        self.manager.set_status("candidate");
        // The result wakes the loop only after it has been polled.
        self.tasks.loop_waker().wake();
    }

    /// Withdraws a campaign whose outcome the command has not been told.
    pub(super) fn withdraw(&mut self, why: &str) {
        self.state.campaign = None;
        self.lead.on_withdraw();
        self.end_candidacy(Event::error(Code::Cancelled, why));
    }

    fn end_candidacy(&mut self, outcome: Event) {
        if let Some(reply) = self.state.candidacy.take() {
            reply.finish(outcome);
            self.manager.set_status("follower");
        }
    }

    fn on_signal(&mut self, signal: Signal) {
        if signal == PARKED_SIGNAL {
            self.election.notify_handover();
        } else if signal == HAND_OVER_SIGNAL {
            (self.lead).on_lost(now(), "an operator has asked for a hand-over".to_owned());
        } else if self.state.is_stopping {
            self.command.kill();
        } else {
            self.stop();
        }
    }

    /// Terminates the command. A leader keeps the lead until it resigns or exits.
    fn stop(&mut self) {
        self.state.is_stopping = true;
        self.withdraw("qctl is stopping");
        self.lead.on_shutdown();
        self.command.stop(self.args.grace);
        (self.manager).notify_stopping(self.args.grace.saturating_add(LEAVE_TIMEOUT));
    }

    /// Returns the command's status once none of its processes is left.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum is not exhaustive")]
    fn on_command_update(&mut self, update: CommandUpdate) -> Option<Result<u8, Failure>> {
        let report = match update {
            CommandUpdate::Told(report) => report,
            CommandUpdate::KeeperDied => Report::Ended { status: KILLED },
        };
        match report {
            Report::Started { pid } => {
                let words = self.args.command.iter().map(|word| word.to_string_lossy());
                let command = words.collect::<Vec<_>>().join(" ");
                self.print(What::CommandStarted { pid, command });
                self.manager.notify_ready();
            }
            Report::Armed { until } => self.lead.on_armed(now(), Instant::since_zero(until)),
            Report::Killing { processes } => self.print(What::CommandKilled { processes }),
            Report::Ended { status } => {
                self.print(What::CommandEnded { status });
                return Some(Ok(status));
            }
            Report::NotStarted { errno } => {
                return Some(Err(Failure::new(
                    Exit::Command(126),
                    format!(
                        "cannot start the command: {}",
                        Errno::from_raw(errno).desc()
                    ),
                    "check the program, and the interpreter that its first line names",
                )));
            }
            _ => {}
        }
        None
    }

    fn resign(&mut self) {
        (self.state.end_of_term, self.state.loss) = (None, None);
        let resigned = self.state.leader.take().map(Leader::resign);
        if let Some((resigned, reply)) = resigned.zip(self.state.resigning.take()) {
            self.manager.set_status("follower");
            self.start_bounded(Box::pin(async move {
                let _leads_no_longer_in_any_case = resigned.await;
                reply.finish(Event::Done);
            }));
        }
    }

    /// Hands the lead over, or withdraws. The command must be dead.
    fn leave(&mut self, inbox: &Receiver<Input>) {
        if let Role::Leader { term } = self.lead.role() {
            let text = format!("resigning from term {term}, because the command has exited");
            self.print(What::Remark { text });
        }
        self.state.campaign = None;
        drop(self.state.leader.take().map(Leader::resign));
        let mut withdrawn = self.election.withdrawn();
        let _as_after_a_crash = (self.manager).pinging(|| withdrawn.wait_timeout(LEAVE_TIMEOUT));
        for input in inbox.try_iter() {
            if let Input::Remark(text) = input {
                self.print(What::Remark { text });
            }
        }
    }

    fn print(&mut self, what: What) {
        (self.printer).print(Record::new(clock::now(), self.node, what));
    }
}

/// Takes the result out of `slot` if it is ready.
fn take_ready<T>(slot: &mut Option<Pending<T>>, context: &mut Context<'_>) -> Option<T> {
    let Poll::Ready(result) = Pin::new(slot.as_mut()?).poll(context) else {
        return None;
    };
    *slot = None;
    Some(result)
}
