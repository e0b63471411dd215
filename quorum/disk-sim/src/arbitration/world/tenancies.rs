//! Drives the production [`Tenancy`] state machine, and applies its outputs to the simulation. That
//! state machine decides what a node does while it holds the disk.
//!
//! "The command" is any workload that the disk cannot fence. It is active from its start until all
//! its writes have completed. If the node loses the disk, the command is active until the last
//! proof of ownership has expired and the stop time has passed.

use super::World;
use crate::arbitration::node::{Belief, Program};
use quorum_protocol::Machine as _;
use quorum_protocol::arbitration::{Config, Mode, Request};
use quorum_protocol::log_writer::Batch;
use quorum_protocol::tenancy::{
    DiskAccessRight, FreezeInput, Input, LogPlace, Output, Phase, Setup, Tenancy, handle_freeze,
    poll_freeze,
};
use quorum_protocol::times::Times;
use std::time::Duration;

/// Anything that a driver passes to its `Tenancy`.
#[derive(Clone, Debug)]
pub(super) enum Report {
    Input(Input),
    Freeze(FreezeInput),
    WriteFailed,
    WriteSucceeded,
}

/// The command of `arbitrate`, or the leader of an election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Service {
    /// A number that no other service of the world has.
    pub(super) id: u64,
    pub(super) is_frozen: bool,
}

/// A node's `Tenancy` machine and its pending actions.
pub(crate) struct Tenant {
    tenancy: Tenancy,
    /// The inputs that arrived while the process was paused.
    queued_inputs: Vec<Report>,
    /// The number of the arbiter's term, which increases when that resumes after a pause.
    term: u64,
    pub(super) service: Option<Service>,
    /// The records of an election's leader that are not acknowledged yet.
    pub(super) batch: Batch<u64>,
    /// Whether the next write claims the epoch.
    pub(super) must_claim: bool,
    /// Whether the command exits as soon as it has no writes in flight.
    is_exiting: bool,
    /// The action to take once the node has no writes in flight.
    final_action: Option<FinalAction>,
    /// Whether the node has sent the write of the hand-over marker. From then on, the node no
    /// longer waits for writes.
    marked: bool,
    /// Whether an operator has asked the node to stop.
    stop_requested: bool,
}

/// A node's last action on the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum FinalAction {
    Mark,
    Park,
    Release,
}

impl Tenant {
    /// Creates the initial state.
    pub(crate) fn new(config: &Config, program: &Program) -> Self {
        let setup = Setup {
            command: !program.is_election,
            mounts: false,
            log: config.policy.has_log.then_some(LogPlace::OnTheDisk),
            reads_marks: true,
            grace: Duration::ZERO,
            stop_time: config.times.stop_time,
            wait_until: None,
            freeze_for: program.freeze_for,
        };
        Self {
            tenancy: setup.build(),
            queued_inputs: Vec::new(),
            term: 1,
            service: None,
            batch: Batch::default(),
            must_claim: false,
            is_exiting: false,
            final_action: None,
            marked: false,
            stop_requested: false,
        }
    }

    /// Returns whether the node is shutting down and starts no new work.
    pub(crate) fn is_leaving(&self) -> bool {
        !matches!(self.tenancy.phase(), Phase::Contending | Phase::Owning)
    }

    /// Returns whether the node may write. A node that has begun to claim the log may always finish
    /// doing so.
    pub(crate) fn allows_writes(&self) -> bool {
        let is_frozen = self.service.is_some_and(|service| service.is_frozen);
        self.must_claim || !self.is_leaving() && !is_frozen
    }

    /// Returns whether an operator has stopped the node.
    pub(super) const fn is_stopped(&self) -> bool {
        self.stop_requested
    }

    /// Returns how long the node waits before it contends again.
    pub(super) fn pause(&self, times: &Times) -> Duration {
        self.tenancy.pause_after(times)
    }
}

impl World {
    /// Passes an input to a node's `Tenancy` and applies the outputs.
    pub(super) fn send_to_tenancy(&mut self, index: usize, input: Input) {
        self.report_to_tenancy(index, Report::Input(input));
    }

    pub(super) fn report_to_tenancy(&mut self, index: usize, report: Report) {
        if self.nodes[index].retiming.is_some() {
            return;
        }
        if self.nodes[index].paused {
            return self.nodes[index].tenant.queued_inputs.push(report);
        }
        let right = self.right_to_disk(index);
        let node = &mut self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        let (tenant, term) = (&mut node.tenant, node.latest_term.count.max(1));
        let tenancy = &mut tenant.tenancy;
        tenancy.set_access_right(right);
        if std::mem::replace(&mut tenant.term, term) != term {
            handle_freeze(tenancy, shows, FreezeInput::Resumed);
        }
        match report {
            Report::Input(input) => tenancy.handle(shows, input),
            Report::Freeze(input) => handle_freeze(tenancy, shows, input),
            Report::WriteFailed => tenancy.write_failed(shows),
            Report::WriteSucceeded => tenancy.write_succeeded(),
        }
        let outputs: Vec<Output> = tenancy.drain().collect();
        for output in outputs {
            self.apply_tenancy_output(index, &output);
        }
        while let Some(output) = poll_freeze(&mut self.nodes[index].tenant.tenancy) {
            self.apply_freeze_output(index, output);
        }
    }

    /// Delivers the inputs that arrived while the process was paused.
    pub(super) fn flush_tenancy_inputs(&mut self, index: usize) {
        for report in std::mem::take(&mut self.nodes[index].tenant.queued_inputs) {
            self.report_to_tenancy(index, report);
        }
    }

    /// Ticks a node's `Tenancy`. Returns true if the process exits.
    pub(super) fn tick_tenancy_or_exit(&mut self, index: usize) -> bool {
        self.send_to_tenancy(index, Input::Tick);
        self.nodes[index].tenant.tenancy.is_over()
    }

    /// Returns the node's permission to access the disk.
    pub(super) fn right_to_disk(&self, index: usize) -> DiskAccessRight {
        let node = &self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        let term = node.latest_term.state;
        term.map_or(DiskAccessRight::NoTerm, |term| term.access_right(shows))
    }

    fn apply_tenancy_output(&mut self, index: usize, output: &Output) {
        let is_election = self.nodes[index].program.is_election;
        let tenant = &mut self.nodes[index].tenant;
        match output.clone() {
            Output::ClaimLog => tenant.must_claim = true,
            Output::Start => self.start_service(index),
            Output::Enter(Phase::Owning) if is_election => self.start_service(index),
            Output::Enter(_) if is_election => tenant.service = None,
            Output::Fence => self.fence_command(index),
            Output::KillKeeper => self.end_command_soon(index),
            Output::Stop | Output::Kill => {
                tenant.is_exiting = true;
                self.continue_if_drained(index);
            }
            Output::Mark => self.queue_final_action(index, FinalAction::Mark),
            Output::Park => self.queue_final_action(index, FinalAction::Park),
            Output::Release => self.queue_final_action(index, FinalAction::Release),
            // These only inform the operator.
            Output::Enter(_)
            | Output::BlameLog
            | Output::ReportStopped { .. }
            | Output::ReportUnmounted { .. }
            | Output::ReportMarked { .. }
            | Output::ReportLogHangs
            | Output::ReportAllHangs => {}
            // This world has no file system, log handle or watchdog.
            Output::Mount
            | Output::Unmount
            | Output::Detach
            | Output::KeepLog
            | Output::DropLog
            | Output::DisarmWatchdog => {}
        }
    }

    // -------------------------------------------------------------- shutdown

    /// Asks the owner to leave. It hands the disk over if it has a log.
    pub(crate) fn ask_to_park(&mut self, number: u8) {
        let index = self.index_of(number);
        if self.nodes[index].belief == Belief::Owner {
            self.ask_to_leave(index);
        }
    }

    /// Asks a node to release whatever it holds.
    pub(crate) fn ask_to_release(&mut self, number: u8) {
        let index = self.index_of(number);
        self.ask_to_leave(index);
    }

    /// Asks a node to stop. The request is made at most once, because a second one would make the
    /// node abandon the disk in its current state.
    fn ask_to_leave(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.machine.is_some() && !std::mem::replace(&mut node.tenant.stop_requested, true) {
            self.maybe_name_successor(index);
            self.send_to_tenancy(index, Input::AskedToStop);
        }
    }

    fn queue_final_action(&mut self, index: usize, action: FinalAction) {
        self.nodes[index].tenant.final_action = Some(action);
        self.continue_if_drained(index);
    }

    /// Runs the deferred actions if all of the node's writes have completed.
    pub(super) fn continue_if_drained(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.writes_out > 0 && !node.tenant.marked {
            return;
        }
        let number = node.number;
        if std::mem::take(&mut node.tenant.is_exiting) {
            self.checkers.one_owner.dies(number);
            self.on_command_ended(index);
        }
        match self.nodes[index].tenant.final_action.take() {
            None => {}
            Some(FinalAction::Mark) => self.send_mark(index),
            Some(FinalAction::Park) => {
                // A node whose successor does not come releases the disk, as below.
                self.opened_by_operator |= self.was_ever_cleared && self.has_successor(number);
                self.leave(index, Request::Park);
                self.announce_hand_over(index);
            }
            Some(FinalAction::Release) => {
                // A disk that was opened by force looks free although a lost node may have writes,
                // and a SCSI-2 reservation cannot be left behind.
                self.opened_by_operator |= self.was_ever_cleared || self.mode() == Mode::Spc2;
                if self.nodes[index].tenant.tenancy.allows_stop_mark() {
                    self.request(index, Request::AllowMark);
                }
                let unresolved_write = self.nodes[index].lost_paths.first().copied();
                self.leave(index, Request::Release { unresolved_write });
            }
        }
    }

    /// Hands the disk over or releases it, after the node's workload has stopped.
    fn leave(&mut self, index: usize, action: Request) {
        let node = &mut self.nodes[index];
        node.belief = Belief::Nothing;
        let number = node.number;
        self.checkers.one_owner.dies(number);
        self.request(index, action);
    }

    /// Sends the hand-over marker as an ordinary write. The hand-over is irrevocable, whether or
    /// not the write succeeds.
    fn send_mark(&mut self, index: usize) {
        let key = self.nodes[index].key;
        if !self.may_write(index) {
            return self.on_mark_written(index, false);
        }
        self.nodes[index].tenant.marked = true;
        self.announce_hand_over(index);
        match key {
            _ if self.log.is_some() => self.park_log(index),
            Some(key) => self.write_mark(index, key),
            // Skip the write: a hand-over marker names a reservation key, and SCSI-2 has no keys.
            None => self.on_mark_written(index, true),
        }
    }

    /// Reports that the hand-over marker was written, or that the outcome of the write is unknown.
    pub(super) fn on_mark_written(&mut self, index: usize, succeeded: bool) {
        let error = (!succeeded).then(|| String::from("no answer"));
        let arrived = false;
        self.send_to_tenancy(index, Input::Marked { error, arrived });
    }

    /// Announces the hand-over. Each of the other nodes has a 50 % chance of being notified.
    fn announce_hand_over(&mut self, parked: usize) {
        for index in 0..self.nodes.len() {
            let hears = index != parked && self.nodes[index].machine.is_some();
            if hears && self.rng.chance(500) {
                self.request(index, Request::HandedOver);
            }
        }
    }
}
