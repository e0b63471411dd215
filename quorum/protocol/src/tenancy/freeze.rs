//! Freezes the command while ownership is unproven, instead of terminating it.
//!
//! ```text
//!   Running ──proof expires──► Freezing ──keeper confirms──► Frozen
//!      ▲                                                       │ the term resumes
//!      └──── Thawing ◄── claim the log ◄── sync the mount ◄────┘
//! ```
//!
//! The arbiter resumes a term only if no other node has held the disk. A keeper also freezes on its
//! own if a proof reaches it late, and that command is thawed without further steps.
//!
//! Invariants:
//! * A frozen command is never thawed in order to be stopped.
//! * The disk counts as lost at the time limit, on a stop request, after a failed sync, and if the
//!   keeper has not confirmed the freeze within three quarters of the stop time.

use super::{DiskAccessRight, KEEPER_TIMEOUT, MountState, Output, Phase, Tenancy};
use crate::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// An input that only a driver with a freezing keeper has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum FreezeInput {
    /// The keeper has frozen the command.
    Frozen,
    /// The keeper has thawed the command.
    Thawed,
    /// The arbiter has resumed a lapsed term. Send this before any other input under the new proof.
    Resumed,
    /// The file system has written everything, and is still writable.
    Synced,
    /// The file system has failed during the pause.
    NotSynced,
}

/// An action for such a driver. It follows the ordinary outputs of the same input.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum FreezeOutput {
    /// Flush the file system, and check that it still works.
    Sync,
    /// Thaw the command, with this deadline.
    Thaw(Instant),
    /// Stop the arbiter without releasing the disk.
    EndTerm,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Freeze {
    /// How long the command may stay frozen, or `None` if it is terminated instead.
    limit: Option<Duration>,
    state: State,
    /// When the command last left [`State::Running`].
    since: Instant,
    /// Whether the term has resumed since the mount and the log were last checked.
    pub(super) is_check_due: bool,
    is_syncing: bool,
    outbox: VecDeque<FreezeOutput>,
}

/// What is known about the command.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum State {
    #[default]
    Running,
    Freezing {
        confirm_by: Instant,
    },
    Frozen,
    Thawing {
        until: Instant,
    },
}

impl Freeze {
    pub(super) fn new(limit: Option<Duration>) -> Self {
        Self {
            limit,
            ..Self::default()
        }
    }
}

/// Handles an input. Set the access right first, and drain both kinds of outputs afterwards.
pub fn handle_freeze(tenancy: &mut Tenancy, now: Instant, input: FreezeInput) {
    tenancy.now = now;
    if tenancy.may_freeze() {
        tenancy.on_freeze_input(input);
        tenancy.advance_freeze();
    } else if input == FreezeInput::Resumed {
        tenancy.on_disk_lost();
    }
}

/// Returns the next action, if there is one.
pub fn poll_freeze(tenancy: &mut Tenancy) -> Option<FreezeOutput> {
    tenancy.freeze.outbox.pop_front()
}

impl Tenancy {
    /// Returns whether an expired proof only freezes the command. While the term starts or ends,
    /// there is no process worth keeping.
    pub(super) fn may_freeze(&self) -> bool {
        self.freeze.limit.is_some() && self.phase == Phase::Owning && self.command.is_running
    }

    /// Returns whether the command is, or is about to be, frozen.
    pub(super) fn is_frozen(&self) -> bool {
        self.may_freeze() && (self.freeze.state != State::Running || self.right.is_lost())
    }

    pub(super) fn freeze_deadline(&self) -> Option<Instant> {
        let end = self.freeze.since + self.freeze.limit.filter(|_| self.may_freeze())?;
        match self.freeze.state {
            State::Running => None,
            State::Freezing { confirm_by } => Some(confirm_by.min(end)),
            State::Frozen | State::Thawing { .. } => Some(end),
        }
    }

    fn on_freeze_input(&mut self, input: FreezeInput) {
        match (input, self.freeze.state) {
            // This report precedes the order to thaw.
            (FreezeInput::Frozen, State::Thawing { .. }) => {}
            (FreezeInput::Frozen, _) => self.set_freeze_state(State::Frozen),
            (FreezeInput::Thawed, State::Running | State::Thawing { .. }) => {
                self.set_freeze_state(State::Running);
            }
            (FreezeInput::Thawed, State::Freezing { .. } | State::Frozen) => self.order_freeze(),
            (FreezeInput::Resumed, _) => {
                self.freeze.is_check_due = true;
                self.freeze_if_running();
            }
            (FreezeInput::Synced, _) => {
                self.freeze.is_syncing = false;
                self.claim_log();
            }
            (FreezeInput::NotSynced, _) => self.on_disk_lost(),
        }
    }

    /// Takes the step that the access right and the clock call for.
    pub(super) fn advance_freeze(&mut self) {
        if self.may_freeze() && self.right.is_lost() {
            self.freeze_if_running();
        }
        if self.freeze_deadline().is_some_and(|at| self.now >= at) {
            self.on_disk_lost();
        }
        if let (true, DiskAccessRight::Proved { until }) = (self.may_freeze(), self.right) {
            self.check_and_thaw(until);
        }
    }

    fn freeze_if_running(&mut self) {
        if matches!(self.freeze.state, State::Running | State::Thawing { .. }) {
            self.order_freeze();
        }
    }

    fn order_freeze(&mut self) {
        let confirm_by = self.keeper_deadline();
        self.set_freeze_state(State::Freezing { confirm_by });
        self.push(Output::Fence);
    }

    fn set_freeze_state(&mut self, state: State) {
        if std::mem::replace(&mut self.freeze.state, state) == State::Running {
            self.freeze.since = self.now;
        }
    }

    fn check_and_thaw(&mut self, until: Instant) {
        if self.freeze.is_syncing || self.log.claims > 0 {
            return;
        }
        if std::mem::take(&mut self.freeze.is_check_due) {
            // The sync comes first, because the log may be in the file system.
            if self.mount == MountState::Mounted {
                self.freeze.is_syncing = true;
                return self.freeze.outbox.push_back(FreezeOutput::Sync);
            }
            self.claim_log();
        }
        let is_due = match self.freeze.state {
            State::Frozen => true,
            // A keeper ignores a deadline that has passed, so each new proof repeats the order.
            State::Thawing { until: sent } => sent < until,
            State::Running | State::Freezing { .. } => false,
        };
        if is_due && (self.plan.log.is_none() || self.log.claimed) {
            self.set_freeze_state(State::Thawing { until });
            self.freeze.outbox.push_back(FreezeOutput::Thaw(until));
        }
    }

    /// Completes a loss, because neither this keeper nor this arbiter gives up on its own.
    pub(super) fn end_freeze(&mut self) {
        if self.freeze.limit.is_none() {
            return;
        }
        self.freeze.outbox.push_back(FreezeOutput::EndTerm);
        if self.command.is_running {
            self.push(Output::Kill);
            if self.freeze.state == State::Frozen {
                self.command.kill_keeper_at = Some(self.now + KEEPER_TIMEOUT);
            }
        }
    }
}
