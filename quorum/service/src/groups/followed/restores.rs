//! The starts that wait for their files.

use quorum_core::Instant;
use quorum_core::resource::{Order, Unit};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// Links a restore to its start. A restore that outlasts the start must replace no file, because
/// the resource may have run since.
#[derive(Clone, Debug)]
pub(crate) struct Permit(Weak<()>);

impl Permit {
    pub(super) fn is_valid(&self) -> bool {
        self.0.strong_count() > 0
    }
}

/// The deadline of each start, and the reference that keeps its permit valid.
#[derive(Default)]
pub(super) struct PendingRestores(BTreeMap<Unit, (Instant, Arc<()>)>);

impl PendingRestores {
    pub(super) fn begin(&mut self, unit: Unit, deadline: Instant) -> Permit {
        let alive = Arc::new(());
        let permit = Permit(Arc::downgrade(&alive));
        self.0.insert(unit, (deadline, alive));
        permit
    }

    /// Ends a restore, and returns whether its start still waits.
    pub(super) fn finish(&mut self, unit: &Unit, permit: &Permit) -> bool {
        permit.is_valid() && self.0.remove(unit).is_some()
    }

    /// Abandons the starts that this order supersedes.
    pub(super) fn on_order(&mut self, order: &Order) {
        if let Order::Start(unit, _) | Order::Stop(unit, _) = order {
            self.0.remove(unit);
        } else if let Order::End(group, assignment) = order {
            self.0
                .retain(|unit, _| unit.group != *group || unit.assignment != *assignment);
        }
    }

    /// Abandons and returns the starts whose deadline has passed.
    pub(super) fn take_overdue(&mut self, now: Instant) -> Vec<Unit> {
        let overdue = self.0.extract_if(.., |_, (deadline, _)| now >= *deadline);
        overdue.map(|(unit, _)| unit).collect()
    }
}
