//! One arbiter: the shipped [`Control`] and machine, in a loop like that of the real driver.

use super::log_paths::LogPaths;
use quorum_core::Instant;
use quorum_core::arbitration::rehearsal::ChangeEvidence;
use quorum_core::arbitration::{
    Arbitration, Control, KeyMarks, Lineage, Message, Order, Setup, TermState,
};
use quorum_disk_sim::term::LatestTerm;
use std::time::Duration;

pub(super) struct Arbiter {
    /// A number that no other arbiter of this world has.
    pub(super) id: u64,
    pub(super) paths: LogPaths,
    /// The incarnation with which the service has claimed the log.
    pub(super) claimed: Option<u64>,
    /// The flags that the service has last set.
    pub(super) marks: Option<KeyMarks>,
    /// Whether the wall clock has jumped since the last check of the clocks.
    pub(super) was_clock_set: bool,
    control: Control,
    machine: Arbitration,
    term: LatestTerm,
    /// When the arbiter gets the locks of its nexuses, if it has not run yet.
    starts_at: Option<Instant>,
    checked_at: Instant,
    lateness: Duration,
}

impl Arbiter {
    pub(super) fn new(id: u64, setup: Setup, paths: LogPaths, starts_at: Instant) -> Self {
        let (marks, lateness) = (setup.marks, setup.config.times.lateness);
        let (control, machine) = Control::new(setup);
        Self {
            id,
            paths,
            claimed: None,
            marks,
            was_clock_set: false,
            control,
            machine,
            term: LatestTerm::default(),
            starts_at: Some(starts_at),
            checked_at: starts_at,
            lateness,
        }
    }

    /// Returns the state of the term, once the disk has been held.
    pub(super) const fn term(&self) -> Option<&TermState> {
        self.term.state.as_ref()
    }

    pub(super) const fn change_evidence(&self) -> ChangeEvidence {
        self.control.change_evidence()
    }

    pub(super) const fn lineage(&self) -> Option<&Lineage> {
        self.machine.lineage()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.starts_at
            .or_else(|| self.control.next_deadline(&self.machine))
    }

    /// Accepts a message that wakes no thread.
    pub(super) fn receive(&mut self, now: Instant, message: Message) {
        self.control
            .receive(&mut self.machine, self.term.at(now), message);
    }

    /// Wakes the arbiter, and takes steps until it is idle. Returns the orders for the world.
    pub(super) fn run(&mut self, now: Instant, mut message: Option<Message>) -> Vec<Order> {
        self.check_clocks(now);
        if let Some(Message::Returned { at, .. }) = &mut message {
            *at = now;
        }
        message.into_iter().for_each(|one| self.receive(now, one));
        self.starts_at.take_if(|at| *at <= now);
        let (mut orders, mut is_idle) = (Vec::new(), self.starts_at.is_some());
        while !is_idle {
            let (control, term) = (&mut self.control, self.term.at(now));
            match control.next_step(&self.machine, now) {
                Some(step) => control.apply(&mut self.machine, term, now, step),
                None => is_idle = true,
            }
            while let Some(order) = control.poll_order(&self.machine, term, now) {
                if let Order::SetWritablePaths(paths) = order {
                    self.paths.writable = paths;
                } else {
                    orders.push(order);
                }
            }
        }
        orders
    }

    /// Reports a stall if the arbiter wakes later than the times allow.
    fn check_clocks(&mut self, at: Instant) {
        let due = self.next_deadline().map(|due| due.max(self.checked_at));
        let is_late = due.is_some_and(|due| at.saturating_since(due) > self.lateness);
        let has_stalled = std::mem::take(&mut self.was_clock_set) || is_late;
        // No thread watches the clocks before the start.
        let has_stalled = has_stalled && self.starts_at.is_none();
        self.checked_at = at;
        self.receive(at, Message::ClocksChecked { at, has_stalled });
    }
}
