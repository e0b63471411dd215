//! The orders that wait for a step.

use super::{RELEASE_WAIT, Step, StepId, StepOutput};
use crate::Instant;
use crate::resource::{Order, Unit};
use std::collections::{BTreeMap, VecDeque};

/// The steps of a start. Files come last, because they may be on the storage.
const START_STEPS: [Step; 4] = [Step::Secrets, Step::Disks, Step::Gate, Step::Files];

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Phase {
    /// The driver has not received the step yet.
    Queued,
    Running,
    Answered,
}

/// A start or a stop, with its current step.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct HeldOrder {
    pub(super) order: Order,
    pub(super) id: StepId,
    pub(super) phase: Phase,
    pub(super) deadline: Option<Instant>,
    /// Whether a step has reserved disks or prepared a gate for this start.
    pub(super) uses_storage: bool,
    /// The paths that the step is working on.
    pub(super) paths: Vec<String>,
}

impl HeldOrder {
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|at| now >= at)
    }
}

/// The held orders of all groups, at most one for each resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(in crate::resource) struct HeldOrders {
    pub(super) is_enabled: bool,
    by_group: BTreeMap<String, Vec<HeldOrder>>,
    last_serial: u64,
    outbox: VecDeque<StepOutput>,
}

impl HeldOrders {
    /// Begins the steps of new orders, and returns the orders that have none. `is_released` is
    /// whether their group is leaving this node.
    pub(in crate::resource) fn submit(
        &mut self,
        now: Instant,
        orders: impl IntoIterator<Item = Order>,
        is_released: bool,
    ) -> Vec<Order> {
        let mut ready = Vec::new();
        for order in orders {
            if let Order::Start(unit, _) | Order::Stop(unit, _) = &order {
                self.cancel(unit);
            }
            let first = match &order {
                Order::Start(unit, _) => Some((unit, START_STEPS[0])),
                Order::Stop(unit, _) => is_released.then_some((unit, Step::Release)),
                Order::Prolong(_) | Order::Thaw(..) | Order::End(..) => None,
            };
            match first.filter(|_| self.is_enabled) {
                Some((unit, step)) => self.begin(now, unit.clone(), step, order, false),
                None => ready.push(order),
            }
        }
        ready
    }

    /// Drops all held orders of a group.
    pub(in crate::resource) fn cancel_group(&mut self, group: &str) {
        for held in self.take_group(group) {
            self.abandon(&held);
        }
    }

    pub(in crate::resource) fn deadlines(&self) -> impl Iterator<Item = Instant> {
        let held = self.by_group.values().flatten();
        held.filter_map(|one| one.deadline)
    }

    /// Begins a start's next step, or returns the order after its last one.
    pub(super) fn proceed(&mut self, now: Instant, held: HeldOrder) -> Option<Order> {
        let mut rest = START_STEPS.iter().skip_while(|one| **one != held.id.step);
        let Some(next) = rest.nth(1) else {
            return Some(held.order);
        };
        self.begin(now, held.id.unit, *next, held.order, held.uses_storage);
        None
    }

    fn begin(&mut self, now: Instant, unit: Unit, step: Step, order: Order, uses_storage: bool) {
        let spec = if let Order::Start(_, spec) = &order {
            Some(spec.clone())
        } else {
            None
        };
        let timeout = match step {
            Step::Disks | Step::Files => spec.as_ref().map(|spec| spec.start_within),
            Step::Release => Some(RELEASE_WAIT),
            // A gate may wait for another group's drain, which has its own timeout.
            Step::Secrets | Step::Gate => None,
        };
        self.last_serial += 1;
        let serial = self.last_serial;
        let id = StepId { serial, step, unit };
        self.outbox.push_back(StepOutput::Perform(id.clone(), spec));
        self.keep(HeldOrder {
            order,
            id,
            phase: Phase::Queued,
            deadline: timeout.map(|timeout| now + timeout),
            uses_storage,
            paths: Vec::new(),
        });
    }

    /// Drops a start, and reports its failure.
    pub(super) fn fail(&mut self, id: &StepId, why: String) {
        self.cancel(&id.unit);
        self.outbox.push_back(StepOutput::Failed(id.clone(), why));
    }

    fn cancel(&mut self, unit: &Unit) {
        for held in self.take_group(&unit.group) {
            if held.id.unit == *unit {
                self.abandon(&held);
            } else {
                self.keep(held);
            }
        }
    }

    /// Returns the next output, leaving out the steps that were cancelled in the queue.
    pub(super) fn poll_output(&mut self) -> Option<StepOutput> {
        loop {
            let output = self.outbox.pop_front()?;
            let StepOutput::Perform(id, _) = &output else {
                return Some(output);
            };
            if let Some(held) = self.find(id, Phase::Queued) {
                held.phase = Phase::Running;
                return Some(output);
            }
        }
    }

    pub(super) fn find(&mut self, id: &StepId, phase: Phase) -> Option<&mut HeldOrder> {
        let mut held = self.by_group.get_mut(&id.unit.group)?.iter_mut();
        held.find(|one| one.id == *id && one.phase == phase)
    }

    pub(super) fn of_group(&self, group: &str) -> &[HeldOrder] {
        self.by_group.get(group).map_or(&[], Vec::as_slice)
    }

    /// Removes a group's orders. The caller must keep, abandon or proceed with each.
    pub(super) fn take_group(&mut self, group: &str) -> Vec<HeldOrder> {
        self.by_group.remove(group).unwrap_or_default()
    }

    pub(super) fn keep(&mut self, held: HeldOrder) {
        let group = held.id.unit.group.clone();
        self.by_group.entry(group).or_default().push(held);
    }

    /// Cancels the step of a removed order, if the driver is working on it.
    pub(super) fn abandon(&mut self, held: &HeldOrder) {
        if held.phase == Phase::Running {
            self.outbox.push_back(StepOutput::Cancel(held.id.clone()));
        }
    }
}
