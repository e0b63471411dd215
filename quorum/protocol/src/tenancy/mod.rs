//! Sequences a node's work on a quorum disk, from taking the disk until releasing or losing it.
//!
//! ```text
//!   Contending ──Held── mount ── claim log ──Owner──► Owning ──command exits──► Releasing ──► over
//!        │                                              │  └─stop request─► Stopping ──┘
//!        │                                              └──loss──► Losing: stop command ──► over
//!        └──stop request or timeout──► Releasing
//! ```
//!
//! | file | responsibility |
//! |---|---|
//! | `startup` | the steps from `Held` to the start of the command |
//! | `command` | the command's lifecycle, and what happens to the disk when it exits |
//! | `freeze` | freezing the command during a pause of the disk, and thawing it |
//! | `shutdown` | release, hand-over by a mark in the log, loss, and giving up after a hang |
//! | `failed_writes` | failed writes: claiming the log again, or stepping down |
//! | `setup` | a tenancy's options |
//!
//! Only the [arbiter's machine](crate::arbitration) decides which node owns the disk. Before each
//! input, the caller passes in [the right](Tenancy::set_access_right) to use the disk, as reported by the
//! arbiter. After the input, the caller carries out the outputs.
//!
//! Invariants:
//! * Nothing is mounted or claimed before `Held`, and the command starts only under a currently
//!   valid proof.
//! * The disk is released only when the command is gone, nothing is mounted, and no operation on
//!   the disk is pending.
//! * The hand-over mark is sent only by an owner that still holds the disk, and cannot be undone.
//! * A stop mark is allowed only if this machine has seen all work end.
//! * A loss is handled once, and every wait has a timeout.

mod command;
mod failed_writes;
mod freeze;
mod io;
mod setup;
mod shutdown;
mod startup;

pub use freeze::{FreezeInput, FreezeOutput, handle_freeze, poll_freeze};
pub use io::{DiskAccessRight, Input, LogPlace, Output, Phase, Plan, TermHistory};
pub use setup::Setup;

use crate::arbitration::Stopped;
use crate::{Instant, Machine};
use std::collections::VecDeque;
use std::time::Duration;

/// How long to wait for the keeper process to report, once it should have sent KILL. After this
/// timeout, the keeper is assumed to be suspended or broken.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the file system on the disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum MountState {
    #[default]
    Unmounted,
    Mounting,
    Mounted,
    Unmounting,
    Detaching,
}

/// The state of the log.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Log {
    /// The number of claims in progress.
    claims: u32,
    /// Whether the log may be written.
    claimed: bool,
    /// The number of writes that have failed since the last successful one.
    failed_writes: u32,
    /// If set, the log is claimed again once a reservation check sent since this time succeeds.
    claim_when_proved: Option<Instant>,
    /// If set, the hand-over marker is written only after a reservation check sent since this time
    /// has succeeded.
    mark_when_proved: Option<Instant>,
    /// The hand-over marker that is being written and is not yet known to be on the disk.
    mark: Option<PendingMark>,
    /// Whether the hand-over marker has been written. If so, the next node takes the disk as soon
    /// as it has read the log.
    marked: bool,
    /// Whether an operation on the log has timed out, and may still be running.
    has_hung: bool,
}

/// A hand-over marker in flight.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct PendingMark {
    /// Set if this node lost the disk while writing the hand-over marker. The result of the write
    /// decides whether the loss counts as a hand-over.
    lost: Option<(Instant, Stopped)>,
}

/// The state of the command.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct Command {
    /// Whether the command is or may be running.
    is_running: bool,
    /// The number of start attempts.
    starts: u32,
    /// When to kill the keeper process, which also kills the command.
    kill_keeper_at: Option<Instant>,
}

/// The state machine for a node's work on the disk during one period of ownership.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Tenancy {
    plan: Plan,
    now: Instant,
    right: DiskAccessRight,
    outbox: VecDeque<Output>,
    phase: Phase,
    /// Whether the arbiter has reported ownership. The command's prerequisites may still be
    /// missing.
    is_owner: bool,
    /// Whether the planned work has begun.
    has_worked: bool,
    owned_since: Option<Instant>,
    mount: MountState,
    log: Log,
    command: Command,
    freeze: freeze::Freeze,
    /// The deadline for pending operations.
    give_up_at: Option<Instant>,
    /// Whether a stop was requested.
    stop_requested: bool,
    arbiter_exited: bool,
    /// Whether a pending operation has timed out.
    gave_up: bool,
    past: TermHistory,
}

impl Tenancy {
    /// Creates the state machine for a node that has not taken the disk yet.
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        Self::with_freeze_limit(plan, None)
    }

    fn with_freeze_limit(plan: Plan, limit: Option<Duration>) -> Self {
        Self {
            plan,
            now: Instant::ZERO,
            right: DiskAccessRight::NoTerm,
            outbox: VecDeque::new(),
            phase: Phase::Contending,
            is_owner: false,
            has_worked: false,
            owned_since: None,
            mount: MountState::Unmounted,
            log: Log::default(),
            command: Command::default(),
            freeze: freeze::Freeze::new(limit),
            give_up_at: None,
            stop_requested: false,
            arbiter_exited: false,
            gave_up: false,
            past: TermHistory::default(),
        }
    }

    /// Sets the arbiter's current view of whether this node may use the disk. Call this before
    /// every input, because that view may have changed.
    pub const fn set_access_right(&mut self, right: DiskAccessRight) {
        self.right = right;
    }

    /// Returns the current phase.
    #[must_use]
    pub const fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the facts that determine how this period of disk ownership ended.
    #[must_use]
    pub const fn term_history(&self) -> &TermHistory {
        &self.past
    }

    /// Returns whether all work is finished or has been abandoned.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.gave_up || self.past.left || self.arbiter_exited && !self.has_work()
    }

    /// Returns whether the command or any operation has not yet reported that it has finished.
    const fn has_work(&self) -> bool {
        let on_the_disk = matches!(
            self.mount,
            MountState::Mounting | MountState::Unmounting | MountState::Detaching
        );
        self.command.is_running || self.log.claims > 0 || self.log.mark.is_some() || on_the_disk
    }

    fn push(&mut self, output: Output) {
        self.outbox.push_back(output);
    }

    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.push(Output::Enter(phase));
    }

    fn dispatch(&mut self, input: Input) {
        match input {
            Input::Tick => {}
            Input::Held => self.on_held(),
            Input::Owner => {
                self.is_owner = true;
                self.start_if_ready();
            }
            Input::Retaken => self.on_retaken(),
            Input::Defended { proved_at } => {
                self.claim_again_if_proved(proved_at);
                self.on_defended(proved_at);
            }
            Input::Stopped { at, why } => self.on_arbiter_stopped(at, why),
            // The access right decides, because the term may have resumed since.
            Input::Fenced if self.may_freeze() => {}
            Input::Fenced => self.on_disk_lost(),
            Input::ArbiterOver => {
                self.arbiter_exited = true;
                let loss_is_recorded = self
                    .log
                    .mark
                    .as_ref()
                    .is_some_and(|mark| mark.lost.is_some());
                if self.past.stopped.is_none() && !loss_is_recorded {
                    self.on_disk_lost();
                }
            }
            Input::AskedToStop => self.on_stop_request(),
            Input::Mounted => self.on_mounted(),
            Input::NotMounted => self.on_mount_failed(),
            Input::Unmounted { error } => self.on_unmounted(error),
            Input::Detached => self.mount = MountState::Unmounted,
            Input::LogClaimed => self.on_log_claimed(),
            Input::LogFailed { fenced } => self.on_log_failed(fenced),
            Input::Marked { error, arrived } => self.on_mark_result(error, arrived),
            Input::NotMarked => self.on_not_marked(),
            Input::NotStarted { errno, unproved } => self.on_start_failed(errno, unproved),
            Input::Killing => self.on_killing(),
            Input::Ended { status } => {
                self.past.status = Some(status);
                self.on_command_exit();
            }
        }
    }

    /// Returns the deadline for taking the disk, which no longer applies once the disk is held.
    fn contention_deadline(&self) -> Option<Instant> {
        let contends = self.phase == Phase::Contending && !self.past.held;
        self.plan.wait_until.filter(|_| contends)
    }

    fn check_deadlines(&mut self) {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| self.now >= at);
        let (timed_out, kill_keeper) = (
            is_due(self.contention_deadline()),
            is_due(self.command.kill_keeper_at),
        );
        if timed_out {
            self.past.waited_out = true;
            self.release();
        }
        if kill_keeper {
            self.command.kill_keeper_at = None;
            if self.command.is_running {
                self.push(Output::KillKeeper);
            }
        }
        if self.give_up_at.is_some_and(|at| self.now >= at) {
            self.on_hang_timeout();
        }
    }
}

impl Machine for Tenancy {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Instant, input: Input) {
        self.now = now;
        self.dispatch(input);
        if !self.is_over() {
            self.advance_freeze();
            self.check_deadlines();
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outbox.pop_front()
    }

    fn next_deadline(&self) -> Option<Instant> {
        let all = [
            self.contention_deadline(),
            self.command.kill_keeper_at,
            self.give_up_at,
            self.freeze_deadline(),
        ];
        all.into_iter().flatten().min()
    }
}
