//! Holds a start or a stop back until the driver has performed its steps.
//!
//! ```text
//!   start:                      secrets ─► disks ─► gate ─► files ─► order to the monitor
//!   stop of a released group:   release ─────────────────────────► order to the monitor
//! ```
//!
//! Invariants:
//! * An order has one step at a time, and a start reaches the monitor only if none has failed.
//! * A start advances only under a lease. Once it has disks or a gate, it also needs
//!   [`StorageAccess::Granted`].
//! * A later order for the resource, or the end of its run, cancels the step. The answer to a
//!   cancelled step is ignored.
//! * A stop waits for at most [`RELEASE_WAIT`], and a termination waits for nothing.

mod held;
mod protocol;

pub(super) use held::HeldOrders;
pub use protocol::{RELEASE_WAIT, Step, StepAnswer, StepId, StepOutput, Stepping};

use super::run::FailureCause;
use super::{Runner, StorageAccess};
use crate::Instant;
use held::{HeldOrder, Phase};

impl Stepping for Runner {
    type Time = Instant;

    fn enable_steps(&mut self) {
        self.steps.is_enabled = true;
    }

    fn poll_step(&mut self) -> Option<StepOutput> {
        self.steps.poll_output()
    }

    fn running_steps(&self, group: &str, step: Step) -> Vec<StepId> {
        let held = self.steps.of_group(group).iter();
        let running = held.filter(|one| one.id.step == step && one.phase == Phase::Running);
        running.map(|one| one.id.clone()).collect()
    }

    fn answer_step(&mut self, now: Instant, id: &StepId, answer: StepAnswer) -> bool {
        let Some(held) = self.steps.find(id, Phase::Running) else {
            return false;
        };
        match answer {
            StepAnswer::WaitsFor(paths) => held.paths = paths,
            StepAnswer::Failed(why) if id.step != Step::Release => {
                held.phase = Phase::Answered;
                self.fail_start(now, id, why, FailureCause::Resource);
                self.reconcile_groups(now, &[id.unit.group.clone()].into());
            }
            StepAnswer::Done if matches!(id.step, Step::Disks | Step::Gate) => {
                // The deadline stays, so that no start relies on a reservation of any age.
                (held.phase, held.uses_storage) = (Phase::Answered, true);
            }
            StepAnswer::Done | StepAnswer::NotNeeded | StepAnswer::Failed(_) => {
                (held.phase, held.deadline) = (Phase::Answered, None);
            }
        }
        self.advance_steps(now, &id.unit.group);
        true
    }
}

impl Runner {
    /// Fails the group's starts whose step is overdue.
    pub(super) fn fail_overdue_starts(&mut self, now: Instant, group: &str) {
        let held = self.steps.of_group(group).iter();
        let overdue = held.filter(|one| one.is_overdue(now));
        let failures = overdue.filter_map(|one| Some((one.id.clone(), timeout_failure(one)?)));
        for (id, (why, cause)) in Vec::from_iter(failures) {
            self.fail_start(now, &id, why, cause);
        }
    }

    fn fail_start(&mut self, now: Instant, id: &StepId, why: String, cause: FailureCause) {
        let unit = &id.unit;
        let cause = if self.lacks_prerequisite(&unit.group) {
            FailureCause::MissingPrerequisite
        } else {
            cause
        };
        self.steps.fail(id, why.clone());
        self.with_run(unit, |run| {
            run.on_resource_failed(now, &unit.resource, why, cause);
            run.on_resource_cleared(&unit.resource);
        });
    }

    /// Takes each held order of the group as far as it may go.
    pub(super) fn advance_steps(&mut self, now: Instant, group: &str) {
        for held in self.steps.take_group(group) {
            if held.id.step == Step::Release {
                self.advance_stop(now, held);
            } else {
                self.advance_start(now, held);
            }
        }
    }

    fn advance_stop(&mut self, now: Instant, held: HeldOrder) {
        let unit = &held.id.unit;
        // A stop that outlasted its run could reach the monitor after the next run's start.
        let has_run = self.run_of(&unit.group, unit.assignment).is_some();
        if has_run && held.phase != Phase::Answered && !held.is_overdue(now) {
            return self.steps.keep(held);
        }
        self.steps.abandon(&held);
        self.outbox.push_back(held.order);
    }

    fn advance_start(&mut self, now: Instant, held: HeldOrder) {
        let unit = &held.id.unit;
        let run = self.run_of(&unit.group, unit.assignment);
        if run.is_none_or(|run| run.is_stopping() || run.running_state(&unit.resource).is_none()) {
            return self.steps.abandon(&held);
        }
        let has_access = !held.uses_storage
            || self.storage_access(now, &unit.group, unit.assignment) == StorageAccess::Granted;
        if held.phase == Phase::Answered && self.check_lease(now) && has_access {
            self.outbox.extend(self.steps.proceed(now, held));
        } else {
            self.steps.keep(held);
        }
    }
}

/// Returns how a start fails if its current step is overdue.
fn timeout_failure(held: &HeldOrder) -> Option<(String, FailureCause)> {
    match held.id.step {
        Step::Disks => {
            let events = quorum_advice::Step::events();
            let why = format!("its disks were not reserved in time; see `{events}`");
            Some((why, FailureCause::Resource))
        }
        Step::Files => {
            let paths = held.paths.join(", ");
            let why = format!(
                "restoring its files took longer than start_s; check the storage of {paths}"
            );
            // A restart in place would only queue behind the hung restore.
            Some((why, FailureCause::Node))
        }
        Step::Secrets | Step::Gate | Step::Release => None,
    }
}
