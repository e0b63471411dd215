//! Checks that a resource starts only under a lease, and after all steps of that same start have
//! succeeded in order.

use quorum_core::resource::{Order, Step, StepAnswer, StepId, Unit};
use std::collections::BTreeMap;

const START_STEPS: [Step; 4] = [Step::Secrets, Step::Disks, Step::Gate, Step::Files];

/// What each host has really done for the latest start of each resource.
#[derive(Default)]
pub(crate) struct PerformedSteps(BTreeMap<(u8, Unit), Attempt>);

#[derive(Default)]
struct Attempt {
    /// The serial number of the latest step.
    serial: u64,
    completed: usize,
    uses_storage: bool,
}

impl PerformedSteps {
    pub(crate) fn on_begun(&mut self, host: u8, id: &StepId) -> Option<String> {
        let key = (host, id.unit.clone());
        if matches!(id.step, Step::Secrets | Step::Release) {
            self.0.remove(&key);
        }
        let index = START_STEPS.iter().position(|step| *step == id.step)?;
        let attempt = self.0.entry(key).or_default();
        attempt.serial = id.serial;
        (attempt.completed != index).then(|| format!("{host} skips a step before {id:?}"))
    }

    pub(crate) fn on_answer(&mut self, host: u8, id: &StepId, answer: &StepAnswer) {
        if let Some(attempt) = self.0.get_mut(&(host, id.unit.clone()))
            && attempt.serial == id.serial
            && matches!(answer, StepAnswer::Done | StepAnswer::NotNeeded)
        {
            attempt.completed += 1;
            attempt.uses_storage |=
                *answer == StepAnswer::Done && matches!(id.step, Step::Disks | Step::Gate);
        }
    }

    /// Checks an order. `may_start` gets the resource, and whether it has disks or a gate.
    pub(crate) fn on_order(
        &mut self,
        host: u8,
        order: &Order,
        may_start: impl FnOnce(&Unit, bool) -> bool,
    ) -> Option<String> {
        match order {
            Order::Start(unit, _) => {
                let attempt = self.0.remove(&(host, unit.clone())).unwrap_or_default();
                if attempt.completed != START_STEPS.len() {
                    return Some(format!("{host} skips a step before it starts {unit:?}"));
                }
                if !may_start(unit, attempt.uses_storage) {
                    return Some(format!("{host} starts {unit:?} without the right to"));
                }
            }
            Order::Stop(unit, _) => {
                self.0.remove(&(host, unit.clone()));
            }
            Order::End(group, at) => self
                .0
                .retain(|(on, unit), _| (*on, &unit.group, unit.assignment) != (host, group, *at)),
            Order::Prolong(_) | Order::Thaw(..) => {}
        }
        None
    }
}
