//! A simulated host: its state machine, its clock, and whether it is dead, paused or late.
//!
//! Each simulator decides which faults hit a host, and translates them into inputs for its state
//! machine. This module has the common behaviour. A paused host receives its queued inputs when it
//! resumes, and inputs for a dead process are dropped.

use crate::clock::Clock;
use quorum_protocol::{Instant, Machine};
use std::collections::VecDeque;
use std::time::Duration;

/// A host, together with the process on it that runs a state machine.
#[derive(Clone, Debug)]
pub struct Host<M: Machine> {
    /// The state machine, or `None` while the process is dead.
    pub machine: Option<M>,
    /// The host's local clock. All of the state machine's deadlines use this clock.
    pub clock: Clock,
    /// Whether the process is paused, so that its inputs are queued.
    pub paused: bool,
    /// How late the host's timers fire.
    pub late: Duration,
    /// Number of processes that have died on this host. Each message carries this number to
    /// identify which process should receive it.
    pub(crate) incarnation: u32,
    /// The global simulation time at which the next timer is due, not counting any simulated
    /// lateness.
    pub(crate) timer: Option<Instant>,
    /// Number of pauses so far. Pauses are numbered so that the scheduled end of an earlier pause
    /// cannot end a later one.
    pub(crate) pauses: u32,
    inbox: VecDeque<M::Input>,
}

impl<M: Machine> Host<M> {
    /// Creates a host with no running process.
    #[must_use]
    pub fn new(clock: Clock) -> Self {
        Self {
            machine: None,
            clock,
            paused: false,
            late: Duration::ZERO,
            incarnation: 0,
            timer: None,
            pauses: 0,
            inbox: VecDeque::new(),
        }
    }

    /// Kills the process immediately, and discards its queued inputs.
    pub fn die(&mut self, now: Instant) {
        self.machine = None;
        self.timer = None;
        self.incarnation += 1;
        self.clock.go_on(now);
        self.paused = false;
        self.pauses += 1;
        self.inbox.clear();
    }

    /// Returns whether the process is alive and not paused.
    #[must_use]
    pub const fn runs(&self) -> bool {
        self.machine.is_some() && !self.paused
    }

    /// Pauses the process, and returns the number of this pause.
    pub const fn pause(&mut self) -> u32 {
        self.paused = true;
        self.pauses += 1;
        self.pauses
    }

    /// Pauses the process and stops its clock. Returns the number of this pause.
    pub fn pause_and_stop_clock(&mut self, now: Instant) -> u32 {
        self.clock.stop(now);
        self.pause()
    }

    /// Resumes the process, and returns its queued inputs in order. Timers are postponed by the
    /// time that the clock was stopped.
    pub(crate) fn resume_process(&mut self, now: Instant) -> VecDeque<M::Input> {
        self.paused = false;
        if !self.clock.runs() {
            self.clock.go_on(now);
            self.set_timer();
        }
        std::mem::take(&mut self.inbox)
    }

    /// Returns `input` if the state machine can handle it now. Queues the input if the host is
    /// paused.
    pub fn receive(&mut self, input: M::Input) -> Option<M::Input> {
        if self.paused {
            self.inbox.push_back(input);
            return None;
        }
        Some(input)
    }

    /// Passes one input to the state machine at the host's local time, and drains all outputs. Does
    /// nothing if the process is dead.
    pub fn handle(&mut self, now: Instant, input: M::Input, outputs: &mut Vec<M::Output>) {
        if let Some(machine) = &mut self.machine {
            machine.handle(self.clock.to_local_time(now), input);
            outputs.extend(machine.drain());
            self.set_timer();
        }
    }

    /// Returns the global simulation time at which the next timer fires.
    #[must_use]
    pub(crate) fn tick_at(&self) -> Option<Instant> {
        self.timer.filter(|_| !self.paused).map(|at| at + self.late)
    }

    fn set_timer(&mut self) {
        let deadline = self.machine.as_ref().and_then(M::next_deadline);
        self.timer = deadline.map(|at| self.clock.to_world_time(at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine that outputs each number one second after receiving it.
    #[derive(Default)]
    struct Echo {
        pending: VecDeque<(Instant, u8)>,
        now: Instant,
    }

    impl Machine for Echo {
        type Input = Option<u8>;
        type Output = u8;

        fn handle(&mut self, now: Instant, input: Option<u8>) {
            self.now = now;
            let due = now + Duration::from_secs(1);
            self.pending.extend(input.map(|number| (due, number)));
        }

        fn poll_output(&mut self) -> Option<u8> {
            let (due, number) = *self.pending.front()?;
            (due <= self.now).then(|| self.pending.pop_front())?;
            Some(number)
        }

        fn next_deadline(&self) -> Option<Instant> {
            self.pending.front().map(|(due, _)| *due)
        }
    }

    const fn at(ms: u64) -> Instant {
        Instant::since_zero(Duration::from_millis(ms))
    }

    #[test]
    fn suspended_host_defers_its_inputs_and_timers() {
        let mut host = Host::new(Clock::default());
        host.machine = Some(Echo::default());
        let mut emitted = Vec::new();
        host.handle(at(0), Some(7), &mut emitted);
        assert_eq!(host.tick_at(), Some(at(1000)));
        host.pause_and_stop_clock(at(400));
        assert_eq!((host.tick_at(), host.runs()), (None, false));
        assert_eq!(host.receive(Some(8)), None);
        let arrived = host.resume_process(at(900));
        assert_eq!(arrived, [Some(8)]);
        assert_eq!(host.tick_at(), Some(at(1500)));
        host.handle(at(1500), None, &mut emitted);
        assert_eq!(emitted, [7]);
    }

    #[test]
    fn dead_process_has_no_inputs_or_outputs() {
        let mut host = Host::new(Clock::default());
        host.machine = Some(Echo::default());
        host.pause();
        assert_eq!(host.receive(Some(1)), None);
        host.die(at(5));
        assert!(host.resume_process(at(6)).is_empty());
        let mut emitted = Vec::new();
        host.handle(at(7), Some(1), &mut emitted);
        assert_eq!((emitted.len(), host.incarnation), (0, 1));
    }
}
