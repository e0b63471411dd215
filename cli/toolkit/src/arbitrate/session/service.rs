//! Ties the address and the checks to the command: they last while it runs and is not frozen.
//!
//! The address is changed on the main loop, so that no later step can overtake that. The loop waits
//! for its probe, but for only a fraction of the time within which it must feed the arbiter.

use super::{Message, Session};
use crate::arbitrate::address::{self, Address};
use crate::arbitrate::health::Watcher;
use crate::arbitrate::record::What;
use crate::common::exit::{Exit, Failure};
use quorum_arbiter::process::threads;
use quorum_arbiter::term::Tenant as _;
use quorum_host::Trouble;
use quorum_host::address::PROBE_TIMEOUT;
use quorum_protocol::health_check::{Attempt, Limits, Readiness, Verdict};
use quorum_protocol::tenancy::{Input, Phase};
use std::cell::RefCell;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// The interval of the tests that need no program, and of the address's rehearsals.
const TEST_INTERVAL: Duration = Duration::from_secs(2);

/// What belongs to the command besides its processes.
#[derive(Default)]
pub(super) struct Service {
    address: Option<Address>,
    /// The checks, while the command runs.
    watchers: Vec<Watcher>,
    /// Whether the command has passed `--check` in this term.
    has_passed: bool,
    /// Whether the term ends because of a check, or because the address is unusable.
    pub(super) is_sick: bool,
    /// Whether the guard process has failed to start.
    pub(super) is_unguarded: bool,
}

impl Service {
    pub(super) fn with(address: Option<Address>) -> Self {
        Self {
            address,
            ..Self::default()
        }
    }
}

/// An event for this module.
pub(super) enum Update {
    /// The address was to be withdrawn, because the proof of ownership has expired.
    Lapsed(Result<bool, Trouble>),
    /// Why this waiting node could not take the address, or `None` once it could.
    Obstacle(Option<Trouble>),
    /// A new verdict of `--check`.
    Checked(Verdict),
    /// A new verdict on the address or the file system.
    Tested(&'static str, Verdict),
    /// A warning about a neighbour that claims the address too.
    Conflict(String),
    /// Why the address cannot be taken again for a thaw.
    Unusable(Trouble),
}

/// Why the address was not taken.
pub(super) enum NotTaken {
    /// Ownership is not proved at present.
    Unproved,
    /// The address is unusable, and the term is ending.
    Unusable,
}

impl Session<'_> {
    fn service_sender(&self) -> impl Fn(Update) + use<> {
        self.inbox.sender(Message::Service)
    }

    /// Starts to check what the address needs, for as long as the handle lasts.
    pub(super) fn start_address_rehearsal(&self) -> Option<Sender<()>> {
        let (address, send) = (self.service.address.clone()?, self.service_sender());
        let (is_wanted, wanted) = channel();
        let rehearse = move || {
            let mut reported = None;
            while wanted.recv_timeout(TEST_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let obstacle = address.rehearse().err();
                if std::mem::replace(&mut reported, obstacle.clone()) != obstacle {
                    send(Update::Obstacle(obstacle));
                }
            }
        };
        threads::spawn("address-rehearsal", rehearse).ok()?;
        Some(is_wanted)
    }

    /// Takes the address, if there is one and this host lacks it.
    pub(super) fn take_address(&mut self) -> Result<(), NotTaken> {
        let Some(address) = self.service.address.clone() else {
            return Ok(());
        };
        let ownership = self.term.arbiter.ownership().ok_or(NotTaken::Unproved)?;
        let (send, within) = (self.service_sender(), PROBE_TIMEOUT.min(self.stop_time / 4));
        self.term.arbiter.feed();
        let taken = match self.guard.as_ref().filter(|_| !self.service.is_unguarded) {
            Some(guard) => {
                let on_lapse = move |result| send(Update::Lapsed(result));
                address.take((guard, ownership.clone()), within, on_lapse)
            }
            None => Err(Trouble(
                "without the guard process, it would outlast a qctl that is killed".to_owned(),
            )),
        };
        self.term.arbiter.feed();
        match taken {
            Ok(true) => self.print_address(true),
            Ok(false) => {}
            Err(_) if ownership.check().is_err() => return Err(NotTaken::Unproved),
            Err(why) => {
                // The caller is in the middle of a step of the machine.
                let update = Message::Service(Update::Unusable(why.clone()));
                if self.term.command.is_none() || self.inbox.0.try_send(update).is_err() {
                    self.record_sickness(address::unusable_error(&why));
                }
                return Err(NotTaken::Unusable);
            }
        }
        Ok(())
    }

    /// Starts the checks of a command that has started or thawed.
    pub(super) fn watch_service(&mut self) {
        if self.term.phase() != Phase::Owning || !self.service.watchers.is_empty() {
            return;
        }
        let check = self.args.health.check.clone().map(|program| {
            let (limits, send) = (self.args.health.limits(), self.service_sender());
            let readiness = if self.service.has_passed {
                Readiness::Passed(0)
            } else {
                Readiness::Awaited
            };
            let attempt = move |cancelled: &AtomicBool| program.run(limits.timeout, cancelled);
            Watcher::start((limits, readiness), attempt, move |it| {
                send(Update::Checked(it));
            })
        });
        let address = self.service.address.clone().map(|address| {
            let (send, warned) = (self.service_sender(), RefCell::new(None));
            self.watch_part("address", move || {
                let warning = address.conflict_warning();
                if warned.replace(warning.clone()) != warning {
                    warning.map(Update::Conflict).into_iter().for_each(&send);
                }
                Some(address.check().err()?.0)
            })
        });
        let mount = (self.args.mount.clone())
            .map(|mount| self.watch_part("mount", move || mount.find_fault()));
        match [check, address, mount].into_iter().flatten().collect() {
            Ok(watchers) => self.service.watchers = watchers,
            Err(error) => {
                self.give_up_service(sick_error(&format!("it cannot be checked: {error}")));
            }
        }
    }

    /// Starts to test a part of the service, about which nothing is reported until it fails.
    fn watch_part(
        &self,
        subject: &'static str,
        find_fault: impl Fn() -> Option<String> + Send + 'static,
    ) -> io::Result<Watcher> {
        let limits = Limits {
            interval: TEST_INTERVAL,
            ..Limits::DEFAULT
        };
        let attempt = move |_: &AtomicBool| find_fault().map_or(Attempt::Passed, Attempt::Failed);
        let (send, mut has_failed) = (self.service_sender(), false);
        Watcher::start((limits, Readiness::Passed(0)), attempt, move |verdict| {
            has_failed |= verdict != Verdict::Passing;
            if has_failed {
                send(Update::Tested(subject, verdict));
            }
        })
    }

    /// Ends the checks, and removes the address.
    pub(super) fn withdraw_service(&mut self) {
        if let Some(withdrawn) = self.service.address.as_ref().map(Address::withdraw) {
            self.report_withdrawal(withdrawn);
        }
        // A check could keep the file system busy.
        let within = (self.args.mount.as_ref()).map_or(Duration::ZERO, |_| self.stop_time / 2);
        (self.service.watchers.drain(..)).for_each(|watcher| watcher.stop(within));
    }

    pub(super) fn on_service_update(&mut self, update: Update) {
        let is_watched = !self.service.watchers.is_empty() && self.term.phase() == Phase::Owning;
        match update {
            Update::Lapsed(withdrawn) => self.report_withdrawal(withdrawn),
            Update::Obstacle(why) if self.term.phase() == Phase::Contending => {
                self.on_address_obstacle(why.map(|why| why.0));
            }
            Update::Checked(verdict) if is_watched => {
                self.service.has_passed |= verdict == Verdict::Passing;
                self.on_verdict("command", verdict);
            }
            Update::Tested(subject, verdict) if is_watched => self.on_verdict(subject, verdict),
            Update::Conflict(warning) => self.print_remark(&format!("warning: {warning}")),
            Update::Unusable(why) => self.give_up_service(address::unusable_error(&why)),
            Update::Obstacle(_) | Update::Checked(_) | Update::Tested(..) => {}
        }
    }

    fn on_verdict(&mut self, subject: &str, verdict: Verdict) {
        let words = match &verdict {
            Verdict::Passing => "its health check passes".to_owned(),
            Verdict::Failing(why) if subject == "command" && !self.service.has_passed => {
                format!("it is starting, and its health check does not pass yet: {why}")
            }
            Verdict::Failing(why) => format!("its health check does not pass: {why}"),
            Verdict::Exhausted { why, .. } => why.clone(),
        };
        self.print(What::Health {
            subject: subject.to_owned(),
            passing: verdict == Verdict::Passing,
            words,
        });
        if let Verdict::Exhausted { why, .. } = verdict {
            self.give_up_service(sick_error(&why));
        }
    }

    /// Ends the term as a hand-over does, so that a waiting host gets the disk.
    fn give_up_service(&mut self, failure: Failure) {
        if self.term.phase() == Phase::Owning {
            self.record_sickness(failure);
            self.step(Input::AskedToStop);
        }
    }

    fn record_sickness(&mut self, failure: Failure) {
        self.service.is_sick = true;
        self.history.failure = Some(failure);
    }

    fn report_withdrawal(&mut self, withdrawn: Result<bool, Trouble>) {
        match withdrawn {
            Ok(true) => self.print_address(false),
            Ok(false) => {}
            Err(why) => self.print_remark(&format!("warning: {why}")),
        }
    }

    fn print_address(&mut self, present: bool) {
        if let Some(address) = self.service.address.as_ref().map(|it| it.ip.to_string()) {
            self.print(What::Address { address, present });
        }
    }
}

fn sick_error(why: &str) -> Failure {
    Failure::new(
        Exit::No,
        format!("the service was stopped, because {why}"),
        "read the command's own log; with --again, it is started again on any host",
    )
}
