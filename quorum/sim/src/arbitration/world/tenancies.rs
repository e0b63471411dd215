//! Drives the production [`Tenancy`] state machine, and applies its outputs to the simulation. That
//! state machine decides what a node does while it holds the disk.
//!
//! "The command" is any workload that the disk cannot fence. It is active from its start until all
//! its writes have completed. If the node loses the disk, the command is active until the last
//! proof of ownership has expired and the stop time has passed.

use super::World;
use crate::arbitration::node::Belief;
use quorum_core::Machine as _;
use quorum_core::arbitration::{self, Arbitration, Config, Stage};
use quorum_core::internal::outputs::TenancyOutput;
use quorum_core::tenancy::internal::Setup;
use quorum_core::tenancy::{DiskAccessRight, Input, LogPlace, Output, Phase, Tenancy};
use std::time::Duration;

/// A node's `Tenancy` machine and its pending actions.
pub(crate) struct Tenant {
    tenancy: Tenancy,
    /// The inputs that arrived while the process was paused.
    queued_inputs: Vec<Input>,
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
    pub(crate) fn new(config: &Config) -> Self {
        let setup = Setup {
            command: true,
            errand: false,
            mounts: false,
            log: config.policy.has_log.then_some(LogPlace::OnTheDisk),
            reads_marks: true,
            grace: Duration::ZERO,
            stop_time: config.times.stop_time,
            wait_until: None,
            freeze_for: None,
        };
        Self {
            tenancy: setup.build(),
            queued_inputs: Vec::new(),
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
        self.must_claim || !self.is_leaving()
    }
}

impl World {
    /// Passes an input to a node's `Tenancy` and applies the outputs.
    pub(super) fn send_to_tenancy(&mut self, index: usize, input: Input) {
        if self.nodes[index].paused {
            return self.nodes[index].tenant.queued_inputs.push(input);
        }
        let right = self.right_to_disk(index);
        let node = &mut self.nodes[index];
        let shows = node.clock.to_local_time(self.now);
        let tenancy = &mut node.tenant.tenancy;
        tenancy.set_access_right(right);
        tenancy.handle(shows, input);
        let outputs: Vec<Output> = tenancy.drain().collect();
        for output in outputs {
            self.apply_tenancy_output(index, &output);
        }
    }

    /// Delivers the inputs that arrived while the process was paused.
    pub(super) fn flush_tenancy_inputs(&mut self, index: usize) {
        for input in std::mem::take(&mut self.nodes[index].tenant.queued_inputs) {
            self.send_to_tenancy(index, input);
        }
    }

    /// Ticks a node's `Tenancy`. Returns true if the process exits because an operation hangs.
    pub(super) fn tick_tenancy_or_exit(&mut self, index: usize) -> bool {
        self.send_to_tenancy(index, Input::Tick);
        self.nodes[index].tenant.tenancy.is_over()
    }

    /// Returns the node's permission to access the disk, as its driver would report it.
    fn right_to_disk(&self, index: usize) -> DiskAccessRight {
        let node = &self.nodes[index];
        let proved_until = node.proved_until;
        match node.machine.as_ref().map(Arbitration::stage) {
            Some(Stage::Held | Stage::Owner)
                if node.clock.to_local_time(self.now) < proved_until =>
            {
                DiskAccessRight::Proved {
                    until: proved_until,
                }
            }
            Some(Stage::RetakeRegistering | Stage::Retaking) => {
                DiskAccessRight::Retaking { proved_until }
            }
            _ if node.belief != Belief::Nothing => DiskAccessRight::Over { proved_until },
            _ => DiskAccessRight::NoTerm,
        }
    }

    fn apply_tenancy_output(&mut self, index: usize, output: &Output) {
        let tenant = &mut self.nodes[index].tenant;
        match output.clone().into() {
            TenancyOutput::ClaimLog => tenant.must_claim = true,
            TenancyOutput::Start => self.start_command(index),
            TenancyOutput::Stop | TenancyOutput::Kill => {
                tenant.is_exiting = true;
                self.continue_if_drained(index);
            }
            TenancyOutput::Mark => self.queue_final_action(index, FinalAction::Mark),
            TenancyOutput::Park => self.queue_final_action(index, FinalAction::Park),
            TenancyOutput::Release => self.queue_final_action(index, FinalAction::Release),
            // After a node loses the disk, the checkers assume that the keeper process stops the
            // command in time. The other outputs only inform the operator.
            TenancyOutput::Enter(_)
            | TenancyOutput::Fence
            | TenancyOutput::KillKeeper
            | TenancyOutput::BlameLog
            | TenancyOutput::TellStopped { .. }
            | TenancyOutput::TellUnmounted { .. }
            | TenancyOutput::TellMarked { .. }
            | TenancyOutput::TellLogHangs
            | TenancyOutput::TellAllHangs => {}
            // This world has no file system, log handle, `--then` command or watchdog.
            TenancyOutput::Mount
            | TenancyOutput::Unmount
            | TenancyOutput::Detach
            | TenancyOutput::KeepLog
            | TenancyOutput::DropLog
            | TenancyOutput::StartErrand
            | TenancyOutput::DisarmWatchdog => {}
        }
    }

    fn start_command(&mut self, index: usize) {
        let node = &self.nodes[index];
        let (number, until) = (node.number, node.acts_until());
        let fresh = self.has_trusted_clock(index);
        let checker = &mut self.checkers.one_owner;
        let found = checker.on_ownership_reported(self.now, number, until, fresh);
        self.record_one_owner(number, found);
    }

    // -------------------------------------------------------------- shutdown

    /// Asks the owner to leave. It hands the disk over if it has a log.
    pub fn ask_to_park(&mut self, number: u8) {
        let index = self.index_of(number);
        if self.nodes[index].belief == Belief::Owner {
            self.ask_to_leave(index);
        }
    }

    /// Asks a node to release whatever it holds.
    pub fn ask_to_release(&mut self, number: u8) {
        let index = self.index_of(number);
        self.ask_to_leave(index);
    }

    /// Asks a node to stop. The request is made at most once, because a second one would make the
    /// node abandon the disk in its current state.
    fn ask_to_leave(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.machine.is_some() && !std::mem::replace(&mut node.tenant.stop_requested, true) {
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
            self.send_to_tenancy(index, Input::Ended { status: 0 });
        }
        match self.nodes[index].tenant.final_action.take() {
            None => {}
            Some(FinalAction::Mark) => self.send_mark(index),
            Some(FinalAction::Park) => {
                self.leave(index, arbitration::Input::Park);
                self.announce_hand_over(index);
            }
            Some(FinalAction::Release) => {
                // An operator who requests a release knows that it leaves the disk unreserved.
                self.opened_by_operator = true;
                self.leave(index, arbitration::Input::Release);
            }
        }
    }

    /// Hands the disk over or releases it, after the node's workload has stopped.
    fn leave(&mut self, index: usize, action: arbitration::Input) {
        let node = &mut self.nodes[index];
        node.belief = Belief::Nothing;
        let number = node.number;
        self.checkers.one_owner.dies(number);
        self.deliver_input(index, action);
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
                self.deliver_input(index, arbitration::Input::HandedOver);
            }
        }
    }
}
