//! Performs the steps that hold starts and stops back. Faulty steps are slow, fail or hang, and
//! answer even after they were cancelled.

use super::World;
use super::plan::pick;
use super::step::Step as Event;
use quorum_core::resource::{Order, Step, StepAnswer, StepId, StepOutput, Stepping, StorageAccess};
use std::time::Duration;

#[derive(Default)]
pub(super) struct OrderSteps {
    pub(super) are_enabled: bool,
    pub(super) are_faulty: bool,
    /// Whether hosts take a late answer for that of the resource's current step, which is wrong.
    pub(super) confuses_attempts: bool,
}

impl World {
    /// Gives steps to the running nodes, and to those that start later.
    pub(super) fn enable_order_steps(&mut self) {
        self.order_steps.are_enabled = true;
        let nodes = self
            .hosts
            .values_mut()
            .filter_map(|host| host.node.as_mut());
        nodes.for_each(Stepping::enable_steps);
    }

    pub(super) fn perform_order_steps(&mut self, host: u8) {
        while let Some(output) = self.host(host).node.as_mut().and_then(Stepping::poll_step) {
            match output {
                StepOutput::Perform(id, spec) => {
                    let violation = self.checkers.steps.on_begun(host, &id);
                    self.report_step_violation(violation);
                    // The model of the data disks answers its own steps.
                    if !super::data_disks::takes_disk(&id) {
                        self.schedule_step_answer(host, id, spec.map(|spec| spec.start_within));
                    }
                }
                StepOutput::Cancel(_) => self.count("step cancelled"),
                StepOutput::Failed(id, why) => {
                    self.count("start failed at a step");
                    self.trace(host, || format!("{id:?} failed: {why}"));
                }
            }
        }
    }

    fn schedule_step_answer(&mut self, host: u8, id: StepId, timeout: Option<Duration>) {
        let (mut delay, mut answer) = (Duration::ZERO, StepAnswer::NotNeeded);
        if self.order_steps.are_faulty {
            let lease = self.times.lease;
            let times_out_soon = match id.step {
                Step::Disks | Step::Files => timeout < Some(lease * 3),
                Step::Release => true,
                Step::Secrets | Step::Gate => false,
            };
            if times_out_soon && self.rng.chance(50) {
                return self.count("step hangs");
            }
            if self.rng.chance(400) {
                delay = pick(&mut self.rng, &[lease / 50, lease / 5, lease * 2]);
                answer = StepAnswer::Done;
            }
            if self.rng.chance(30) {
                answer = StepAnswer::Failed("an injected fault".into());
            }
        }
        let incarnation = self.hosts[&host].incarnation;
        self.schedule(delay, Event::Performed(host, incarnation, id, answer));
    }

    pub(super) fn answer_order_step(&mut self, host: u8, mut id: StepId, answer: StepAnswer) {
        self.checkers.steps.on_answer(host, &id, &answer);
        let (confuses_attempts, mut was_awaited) = (self.order_steps.confuses_attempts, false);
        self.with_node(host, |node, now| {
            if confuses_attempts {
                let mut running = node.running_steps(&id.unit.group, id.step).into_iter();
                id = running
                    .find(|one| one.unit.resource == id.unit.resource)
                    .unwrap_or(id);
            }
            was_awaited = node.answer_step(now, &id, answer);
        });
        if !was_awaited {
            self.count("step answered late");
        }
    }

    /// Checks an order that is about to go to the monitors.
    pub(super) fn check_order_steps(&mut self, host: u8, order: &Order) {
        let (now, node) = (self.local_time(host), self.hosts[&host].node.as_ref());
        let Some(node) = node.filter(|_| self.order_steps.are_enabled) else {
            return;
        };
        let violation = self
            .checkers
            .steps
            .on_order(host, order, |unit, uses_storage| {
                let access = node.storage_access(now, &unit.group, unit.assignment);
                node.lease().acts(now) && (!uses_storage || access == StorageAccess::Granted)
            });
        self.report_step_violation(violation);
    }

    fn report_step_violation(&mut self, violation: Option<String>) {
        if let Some(violation) = violation {
            self.checkers.record_violation(self.now, violation);
        }
    }
}
