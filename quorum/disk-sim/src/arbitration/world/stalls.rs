//! Simulates host stalls (pauses, stopped clocks and late timers), and reports them to the state
//! machine.
//!
//! The real driver checks the clocks in every iteration. If its thread was delayed for longer than
//! allowed, it reports a stall before any other input. The simulator does the same. Detection needs
//! a clock that kept running. A pause with a stopped clock therefore goes unnoticed, unless the
//! wall clock is corrected afterwards.
//!
//! After a stall, the real driver also blocks writes until it has proved disk ownership again. The
//! simulator omits this, because the state machines must be safe without it.

use super::{Step, World};
use crate::arbitration::faults::FaultKind;
use quorum_protocol::arbitration::{Message, Output, Stage};
use std::time::Duration;

impl World {
    /// Pauses a node while its clock keeps running.
    pub fn pause(&mut self, number: u8) {
        let now = self.now;
        let index = self.index_of(number);
        let node = &mut self.nodes[index];
        if !node.paused {
            // A node that is already paused keeps its original start time.
            node.paused_at = node.clock.to_local_time(now);
        }
        node.pause();
        self.checkers.live_owner.on_node_fault(now, number);
    }

    /// Pauses a node for `span`.
    pub(crate) fn pause_for(&mut self, number: u8, span: Duration) {
        self.pause(number);
        let index = self.index_of(number);
        let pause = self.nodes[index].pauses;
        self.schedule(
            span,
            Step::Resume {
                node: number,
                pause,
            },
        );
    }

    /// Pauses a node and stops its clock for `span`.
    pub fn freeze_for(&mut self, number: u8, span: Duration) {
        let now = self.now;
        let index = self.index_of(number);
        let node = &mut self.nodes[index];
        if node.clock.runs() {
            // A clock that is already stopped keeps its original stop time.
            node.clock_stopped_at = now;
        }
        node.clock.stop(now);
        node.clock_stopped_in_term = true;
        self.checkers.one_owner.clock_stops(number);
        self.pause_for(number, span);
    }

    /// Resumes a node. It sends its unsent commands, checks its clocks, and handles what has
    /// arrived.
    pub fn resume(&mut self, number: u8) {
        let now = self.now;
        let index = self.index_of(number);
        if !self.nodes[index].paused {
            return;
        }
        let mut noticed = self.detects_pause(index);
        let node = &mut self.nodes[index];
        let clock_stopped = !node.clock.runs();
        node.resume_process(now);
        node.resumed_at = node.clock.to_local_time(now);
        if clock_stopped {
            node.clock_resumed_at = Some(node.resumed_at);
            // Half of the hosts get their wall clock corrected as soon as they resume.
            noticed |= self.rng.chance(500);
        }
        let node = &mut self.nodes[index];
        let unsent = std::mem::take(&mut node.unsent);
        self.checkers.live_owner.on_node_fault(now, number);
        for held in unsent {
            self.send_now(index, held);
        }
        if noticed {
            self.report_stall(index);
        }
        self.flush_tenancy_inputs(index);
        self.run_arbiter(index);
    }

    /// Returns whether a resuming node's driver detects that its thread missed a deadline. A thread
    /// normally sleeps until the next deadline, but never between issuing a command and sending it.
    fn detects_pause(&self, index: usize) -> bool {
        let node = &self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        let before = node.paused_at;
        let due = if node.unsent.is_empty() {
            node.next_deadline()
        } else {
            Some(before)
        };
        due.is_some_and(|due| shows.saturating_since(due.max(before)) > node.config.times.lateness)
    }

    /// Reports a stall if a timer is overdue, which the driver would detect on any input.
    pub(super) fn notice_lateness(&mut self, index: usize) {
        let node = &self.nodes[index];
        let lateness = node.config.times.lateness;
        if node.timer.is_some_and(|due| self.now > due + lateness) {
            let number = node.number;
            self.checkers.live_owner.on_node_fault(self.now, number);
            self.nodes[index].timer = None;
            self.report_stall(index);
        }
    }

    /// Reports a stall to the arbiter, which it handles when it runs next.
    fn report_stall(&mut self, index: usize) {
        let machine = self.nodes[index].machine.as_ref();
        if machine.is_some_and(|machine| matches!(machine.stage(), Stage::Held | Stage::Owner)) {
            self.counts.stalls += 1;
        }
        let node = &mut self.nodes[index];
        let (at, has_stalled) = (node.clock.to_local_time(self.now), true);
        node.post(self.now, Message::ClocksChecked { at, has_stalled });
    }

    /// Draws the next timer's lateness, which occasionally exceeds the allowed limit.
    pub(super) fn draw_lateness(&mut self, index: usize) {
        let Some(late) = self.late_timers else {
            return;
        };
        let node = &self.nodes[index];
        let number = node.number;
        let times = node.config.times;
        if node.late > times.lateness {
            self.checkers.live_owner.on_node_fault(self.now, number);
        }
        let micros = |span: Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        let beyond = self.spared != Some(number) && self.rng.chance(late);
        let span = if beyond {
            self.checkers.live_owner.on_node_fault(self.now, number);
            let span = times.lateness
                + times
                    .challenge_wait
                    .mul_f64(self.rng.below(1500) as f64 / 1000.0);
            self.count_and_trace_fault(FaultKind::LateTimer, || format!("n{number} by {span:?}"));
            span
        } else {
            Duration::from_micros(self.rng.below(micros(times.lateness) * 9 / 10))
        };
        self.nodes[index].late = span;
    }

    /// Randomly stalls a process between issuing commands and sending them.
    pub(super) fn maybe_stall(&mut self, index: usize, outputs: &[Output]) {
        let node = &self.nodes[index];
        if self.chances.stall == 0 || self.spared == Some(node.number) {
            return;
        }
        let sends = outputs
            .iter()
            .any(|output| matches!(output, Output::Perform { .. }));
        if sends && self.rng.chance(self.chances.stall) {
            let number = node.number;
            let wait = node.config.times.challenge_wait;
            let span = wait.mul_f64(self.rng.below(2500) as f64 / 1000.0);
            self.count_and_trace_fault(FaultKind::Stalled, || {
                format!("n{number} for {span:?}, before it sends")
            });
            self.pause_for(number, span);
        }
    }
}
