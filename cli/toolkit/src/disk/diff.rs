//! The differences between two readings of a disk's state.

use super::view;
use scsi::reservation::{Key, NexusId, PersistentState, Registration, Reservation};
use std::collections::BTreeMap;

/// One difference.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Difference {
    /// A nexus has registered, or has changed to this key.
    Added(Registration),
    /// A registration was removed, or its key was replaced.
    Removed(Registration),
    /// The reservation changed.
    Holder {
        /// The previous reservation.
        from: Option<Reservation>,
        /// The current reservation.
        to: Option<Reservation>,
    },
    /// PRGENERATION advanced, because a nexus registered, preempted or cleared.
    Generation {
        /// The previous generation.
        from: u32,
        /// The current generation.
        to: u32,
    },
}

/// Returns the differences in display order: removals, additions, the holder, the generation.
pub(crate) fn between(before: &PersistentState, after: &PersistentState) -> Vec<Difference> {
    let gone = registrations_only_in_first(before, after)
        .into_iter()
        .map(Difference::Removed);
    let new = registrations_only_in_first(after, before)
        .into_iter()
        .map(Difference::Added);
    let mut differences: Vec<Difference> = gone.chain(new).collect();
    if before.reservation != after.reservation {
        differences.push(Difference::Holder {
            from: before.reservation,
            to: after.reservation,
        });
    }
    if before.generation != after.generation {
        differences.push(Difference::Generation {
            from: before.generation,
            to: after.generation,
        });
    }
    differences
}

/// Returns the registrations in `one` that are not in `other`. If the disk does not report nexuses,
/// a key may appear several times, so duplicates are matched one to one.
fn registrations_only_in_first(
    one: &PersistentState,
    other: &PersistentState,
) -> Vec<Registration> {
    let mut counts: BTreeMap<_, usize> = BTreeMap::new();
    for entry in &other.registrations {
        *counts.entry(identity(entry)).or_default() += 1;
    }
    one.registrations
        .iter()
        .filter(|entry| match counts.get_mut(&identity(entry)) {
            Some(left) if *left > 0 => {
                *left -= 1;
                false
            }
            Some(_) | None => true,
        })
        .cloned()
        .collect()
}

/// Returns the fields that identify a registration. A change of holder is reported separately, as
/// [`Difference::Holder`].
fn identity(entry: &Registration) -> (Key, Option<&NexusId>) {
    (entry.key, entry.nexus.as_ref())
}

impl Difference {
    /// Returns the name of this kind of difference.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Added(_) => "registration-added",
            Self::Removed(_) => "registration-removed",
            Self::Holder { .. } => "holder-changed",
            Self::Generation { .. } => "generation",
        }
    }

    /// Describes the difference in one line.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Added(entry) => format!("+ {}  {}", entry.key, view::describe_nexus(entry)),
            Self::Removed(entry) => format!("- {}  {}", entry.key, view::describe_nexus(entry)),
            Self::Holder { from, to } => format!(
                "reservation {} -> {}",
                view::describe_reservation(from.as_ref()),
                view::describe_reservation(to.as_ref())
            ),
            Self::Generation { from, to } => format!("generation {from} -> {to}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scsi::reservation::{HostId, ReservationType};

    fn entry(key: u64, host: Option<u8>) -> Registration {
        Registration {
            key: Key::new(key).unwrap(),
            nexus: host.map(|host| NexusId::Nvme {
                host: HostId([host; 16]),
            }),
            holder: None,
            all_target_ports: false,
        }
    }

    fn state(generation: u32, registrations: &[Registration]) -> PersistentState {
        PersistentState {
            generation,
            registrations: registrations.to_vec(),
            reservation: None,
        }
    }

    #[test]
    fn replaced_key_is_a_removal_and_an_addition() {
        let before = state(1, &[entry(1, Some(1)), entry(2, Some(2))]);
        let after = state(2, &[entry(3, Some(1)), entry(2, Some(2))]);
        assert_eq!(
            between(&before, &after),
            [
                Difference::Removed(entry(1, Some(1))),
                Difference::Added(entry(3, Some(1))),
                Difference::Generation { from: 1, to: 2 },
            ]
        );
    }

    #[test]
    fn equal_keys_without_a_nexus_are_counted() {
        let before = state(2, &[entry(1, None), entry(1, None)]);
        let after = state(2, &[entry(1, None)]);
        assert_eq!(
            between(&before, &after),
            [Difference::Removed(entry(1, None))]
        );
        assert_eq!(between(&before, &before), []);
    }

    #[test]
    fn holder_change_is_not_a_registration_change() {
        let before = state(2, &[entry(1, Some(1))]);
        let mut after = before.clone();
        after.registrations[0].holder = Some(true);
        after.reservation = Some(Reservation {
            key: Key::new(1),
            kind: ReservationType::WriteExclusive,
        });
        let differences = between(&before, &after);
        assert_eq!(differences.len(), 1);
        assert_eq!(differences[0].name(), "holder-changed");
    }
}
