//! The situation in which an operation runs: the current reservation, and the sender's role in it.

use crate::operation::Action;
use crate::units::{NEXUS_COUNT, Units};
use scsi::reservation::ReservationType;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The kind of reservation in force.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ReservationInForce {
    Nothing,
    Spc2,
    Persistent(ReservationType),
}

/// The sender's role in the reservation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Role {
    Holder,
    Registrant,
    Stranger,
}

/// A column of the matrix.
pub(crate) type Situation = (ReservationInForce, Role);

/// Returns every possible combination of a reservation and the sender's role. Under All Registrants
/// types, every registrant is a holder. SPC-2 has no registrants at all.
pub(crate) fn all() -> Vec<Situation> {
    let mut all = vec![
        (ReservationInForce::Nothing, Role::Registrant),
        (ReservationInForce::Nothing, Role::Stranger),
        (ReservationInForce::Spc2, Role::Holder),
        (ReservationInForce::Spc2, Role::Stranger),
    ];
    for kind in ReservationType::ALL {
        let reserved = ReservationInForce::Persistent(kind);
        all.push((reserved, Role::Holder));
        if !is_shared(kind) {
            all.push((reserved, Role::Registrant));
        }
        all.push((reserved, Role::Stranger));
    }
    all
}

pub(crate) const fn is_shared(kind: ReservationType) -> bool {
    matches!(
        kind,
        ReservationType::WriteExclusiveAllRegistrants
            | ReservationType::ExclusiveAccessAllRegistrants
    )
}

/// Returns a nexus's current situation.
pub(crate) fn current_situation(units: &Units, nexus: usize) -> Situation {
    let unit = &units.unit;
    let name = units.nexus(nexus);
    if let Some(holder) = unit.spc2_holder() {
        let role = if holder == name {
            Role::Holder
        } else {
            Role::Stranger
        };
        return (ReservationInForce::Spc2, role);
    }
    let reserved = unit
        .persistent_state()
        .reservation
        .map_or(ReservationInForce::Nothing, |held| {
            ReservationInForce::Persistent(held.kind)
        });
    let role = if unit.is_persistent_holder(name) {
        Role::Holder
    } else if unit.is_registered(name) {
        Role::Registrant
    } else {
        Role::Stranger
    };
    (reserved, role)
}

/// How often each action was done in each situation.
pub(crate) struct CoverageMatrix {
    actions: Vec<Action>,
    seen: BTreeMap<(Action, Situation), u32>,
    /// Cached, because an unoptimised search in every round would take minutes in an emulator.
    least_covered: (u32, Vec<(Action, Situation)>),
}

impl CoverageMatrix {
    /// Creates an empty matrix for these actions.
    pub(crate) fn new(actions: Vec<Action>) -> Self {
        let mut matrix = Self {
            actions,
            seen: BTreeMap::new(),
            least_covered: (0, Vec::new()),
        };
        matrix.least_covered = matrix.find_least_covered();
        matrix
    }

    /// Returns the actions, one per row.
    pub(crate) fn actions(&self) -> &[Action] {
        &self.actions
    }

    pub(crate) fn increment(&mut self, action: Action, situation: Situation) {
        let count = self.seen.entry((action, situation)).or_default();
        let (least, cells) = &mut self.least_covered;
        if count == least {
            cells.retain(|cell| *cell != (action, situation));
        }
        *count += 1;
        if cells.is_empty() {
            self.least_covered = self.find_least_covered();
        }
    }

    pub(crate) fn count_of(&self, action: Action, situation: Situation) -> u32 {
        self.seen.get(&(action, situation)).copied().unwrap_or(0)
    }

    /// Returns the lowest count in the coverage matrix, and all (action, situation) pairs with that
    /// count. The next step aims to cover one of these pairs.
    pub(crate) const fn least_covered(&self) -> &(u32, Vec<(Action, Situation)>) {
        &self.least_covered
    }

    fn find_least_covered(&self) -> (u32, Vec<(Action, Situation)>) {
        let mut least = u32::MAX;
        let mut cells = Vec::new();
        for &action in &self.actions {
            for situation in all() {
                let count = self.count_of(action, situation);
                if count < least {
                    least = count;
                    cells.clear();
                }
                if count == least {
                    cells.push((action, situation));
                }
            }
        }
        (least, cells)
    }

    /// Formats the matrix, with a row per action and a column per situation.
    pub(crate) fn to_table(&self) -> String {
        let mut table = format!("{:<20}", "action");
        for (reserved, role) in all() {
            let reserved = match reserved {
                ReservationInForce::Nothing => "none".to_owned(),
                ReservationInForce::Spc2 => "spc2".to_owned(),
                ReservationInForce::Persistent(kind) => kind.name().to_owned(),
            };
            let role = match role {
                Role::Holder => 'H',
                Role::Registrant => 'R',
                Role::Stranger => 'S',
            };
            // Writing to a string cannot fail.
            let _ = write!(table, "{:>8}", format!("{reserved}/{role}"));
        }
        for &action in &self.actions {
            let _ = write!(table, "\n{:<20}", format!("{action:?}"));
            for situation in all() {
                let _ = write!(table, "{:>8}", self.count_of(action, situation));
            }
        }
        table.push_str("\nH holder, R registrant, S stranger; of three nexuses");
        debug_assert_eq!(NEXUS_COUNT, 3);
        table
    }
}
