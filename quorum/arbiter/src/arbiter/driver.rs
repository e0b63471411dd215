//! The thread that owns an arbiter's [`Control`] and machine. It decides nothing: it passes on what
//! has arrived, carries out the orders, and waits.
//!
//! ```text
//!   path threads ──returned──►┐           ┌──► Send: to a path's thread
//!   serial worker, log reader►│  Control  │──► NeedSerials, ReadLog: to those threads
//!   the client's requests ───►│           │──► Proved: to the self-stop timer and the watchdog
//!   the clock ───────────────►┘           └──► Report: to the notices
//! ```
//!
//! Invariants:
//! * The thread never blocks on a disk; the serial worker does the syncing. It waits only for its
//!   alarm and, briefly, for a watchdog to be armed or a new key to be noted beside the locks.
//! * Ownership is revoked whenever the thread exits, even by a panic.

use super::alarm::Alarm;
use super::change_watch::ChangeWatch;
use super::lineage_file::LineageFile;
use super::log_paths::{LogPaths, PathUpdate};
use super::log_reader::LogReader;
use super::notice::{ArbiterEvent, Notices};
use super::path::Path;
use super::requests::Requests;
use super::self_stop::SharedTerm;
use super::serial_worker::SerialWorker;
use super::serials::Block;
use super::stall::StallWatch;
use super::watchdog_feeder::{NotArmed, WatchdogFeeder};
use crate::host::now;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Arbitration, Control, Event, Message, Order, PathId, Stopped};
use scsi::device::Companion;
use scsi::reservations::Reservations;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError};

/// The channels on which helper threads return results before they wake the driver.
pub(super) struct Inbox {
    /// The results of the path threads and of the log reader.
    pub(super) results: Receiver<Message>,
    /// The other end of `results`, for paths that are added later.
    pub(super) results_in: Sender<Message>,
    pub(super) serials: Receiver<io::Result<Block>>,
}

pub(super) struct Driver {
    pub(super) control: Control,
    pub(super) machine: Arbitration,
    pub(super) paths: Vec<Path>,
    pub(super) log_paths: Arc<LogPaths>,
    pub(super) thread_setup: Companion,
    pub(super) serial_worker: SerialWorker,
    pub(super) lineage_file: LineageFile,
    pub(super) log_reader: Option<LogReader>,
    pub(super) inbox: Inbox,
    pub(super) alarm: Arc<Alarm>,
    pub(super) requests: Arc<Requests>,
    pub(super) term: Arc<SharedTerm>,
    pub(super) notices: Notices,
    pub(super) watchdog: Option<WatchdogFeeder>,
    pub(super) stalls: StallWatch,
    /// Set before the last notice, if the disk was left reserved on purpose.
    pub(super) has_kept_closed: Arc<AtomicBool>,
    pub(super) changes: ChangeWatch,
}

impl Driver {
    /// Runs until the arbiter stops, and returns the reason.
    pub(super) fn run(mut self) -> Option<Stopped> {
        let _exit_guard = ExitGuard(
            Arc::clone(&self.term),
            self.notices.clone(),
            Arc::clone(&self.log_paths),
        );
        while self.control.ended().is_none() && !self.requests.abandon.load(Ordering::Acquire) {
            self.receive_all();
            let step = self.control.next_step(&self.machine, now());
            let is_idle = step.is_none();
            if let Some(step) = step {
                let before = self.control.change_evidence();
                self.control
                    .apply(&mut self.machine, &mut &*self.term, now(), step);
                if self.control.change_evidence() != before {
                    self.changes.publish(self.control.change_evidence());
                }
            }
            while let Some(order) = self
                .control
                .poll_order(&self.machine, &mut &*self.term, now())
            {
                self.execute(order);
            }
            let woke_for = is_idle.then(|| self.wait());
            self.check_clocks(woke_for);
        }
        self.control.ended().cloned()
    }

    /// Sleeps until the next deadline or message. Returns when the thread was meant to wake.
    fn wait(&self) -> Instant {
        let due = self.control.next_deadline(&self.machine);
        self.alarm.wait(due);
        due.unwrap_or_else(now)
    }

    fn receive(&mut self, message: Message) {
        self.control
            .receive(&mut self.machine, &mut &*self.term, message);
    }

    fn receive_all(&mut self) {
        while let Some(update) = self.log_paths.take_update() {
            match update {
                PathUpdate::Report(path, report) => self.receive(Message::Path(path, report)),
                PathUpdate::Added(handle) => self.add_path(handle),
            }
        }
        for request in self.requests.take(&self.log_paths) {
            self.receive(Message::Request(request));
        }
        while let Ok(message) = self.inbox.results.try_recv() {
            if let Message::Returned { exchange, .. } = &message {
                self.serial_worker.observe(exchange);
            }
            self.receive(message);
        }
        match self.inbox.serials.try_recv() {
            Ok(Ok(serials)) => self.receive(Message::Serials(serials)),
            Ok(Err(error)) => panic!("failed to get random numbers from the OS: {error}"),
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Disconnected) => panic!("the serial worker exited before the driver"),
        }
    }

    fn add_path(&mut self, handle: Box<dyn Reservations>) {
        let id = PathId(u16::try_from(self.paths.len()).expect("the watcher limits paths"));
        let (setup, alarm) = (Arc::clone(&self.thread_setup), Arc::clone(&self.alarm));
        let path = Path::start(id, handle, setup, self.inbox.results_in.clone(), alarm);
        self.paths
            .push(path.unwrap_or_else(|_| Path::without_thread(id)));
        self.receive(Message::PathAdded);
    }

    /// Looks whether the host has stalled. `due` is when the thread was meant to wake, if it slept.
    fn check_clocks(&mut self, due: Option<Instant>) {
        let mut has_stalled = false;
        for stall in self.stalls.check(due) {
            // The last notice is the one that says why the arbiter has stopped.
            if self.control.ended().is_none() {
                self.notices.emit(ArbiterEvent::Stalled(stall));
            }
            has_stalled = true;
        }
        let at = now();
        self.receive(Message::ClocksChecked { at, has_stalled });
    }

    fn execute(&mut self, order: Order) {
        match order {
            Order::StoreLineage => {
                if let Some(lineage) = self.machine.lineage() {
                    self.lineage_file.store(lineage);
                }
            }
            Order::SetWritablePaths(paths) => self.log_paths.publish(paths),
            Order::Send {
                path,
                verb,
                timeout,
            } => {
                if let Err(not_sent) = self.paths[usize::from(path.0)].send(verb, timeout) {
                    self.receive(*not_sent);
                    self.alarm.ring();
                }
            }
            Order::ReadLog(query) => {
                let reader = self.log_reader.as_ref();
                let reader = reader.expect("a machine without a log issues no log queries");
                if !reader.try_query(query) {
                    self.receive(Message::LogReply(query.unanswered()));
                }
            }
            Order::NeedSerials => self.serial_worker.request_block(),
            Order::Proved {
                until,
                extends_term,
            } => {
                if extends_term {
                    self.term.wake_timer();
                    self.watchdog.iter().for_each(|it| it.pet(until));
                }
            }
            Order::ArmWatchdog(within) => {
                if self.watchdog.as_ref().map(|it| it.arm(within)) == Some(Err(NotArmed)) {
                    self.receive(Message::WatchdogNotArmed);
                }
            }
            Order::DisarmWatchdog => self.watchdog.iter().for_each(WatchdogFeeder::disarm),
            Order::Report(event) => {
                if matches!(event, Event::Stopped(_)) {
                    let is_closed = self.machine.has_kept_disk_closed();
                    self.has_kept_closed.store(is_closed, Ordering::Release);
                    self.term.end();
                }
                self.term.observe(&event);
                self.notices.emit(ArbiterEvent::Arbitration(event));
            }
            Order::ReportHung { path, verb } => {
                self.notices.emit(ArbiterEvent::PathHung { path, verb });
            }
            Order::ReportBack { path, late_by } => {
                self.notices.emit(ArbiterEvent::PathBack { path, late_by });
            }
            Order::ReportSlow {
                path,
                took,
                allowed,
            } => self.notices.emit(ArbiterEvent::Slow {
                path,
                took,
                allowed,
            }),
        }
    }
}

/// A guard that ends the term of ownership and closes the notice stream when the driver's thread
/// exits, even by a panic.
struct ExitGuard(Arc<SharedTerm>, Notices, Arc<LogPaths>);

impl Drop for ExitGuard {
    fn drop(&mut self) {
        self.0.end();
        self.2.close();
        self.1.close();
    }
}
