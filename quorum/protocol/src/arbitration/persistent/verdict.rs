//! Interprets the disk's state for this node. This is the only definition of holding the disk.

use scsi::reservation::{
    Key, NexusId, PersistentState, Registration, Reservation, ReservationType,
};
use std::collections::BTreeSet;

/// What a disk state means for this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) enum Verdict {
    /// This node is the holder and the only registrant, which makes a round clean.
    Alone,
    /// This node is the holder, and these other registrations exist.
    Others(Vec<Registration>),
    /// This node is registered, and the disk has no holder.
    NoHolder,
    /// This node is registered, but the reservation has another key or another type.
    OtherHolder(Reservation),
    /// This node is not registered any more.
    KeyGone(Option<Reservation>),
}

/// Evaluates a state for the node that uses this key and reservation type. Keys are never reused,
/// so any registration with the key is a nexus of this node.
pub(super) fn evaluate(state: &PersistentState, key: Key, kind: ReservationType) -> Verdict {
    if !state.has_key(key) {
        return Verdict::KeyGone(state.reservation);
    }
    match state.reservation {
        None => Verdict::NoHolder,
        Some(held) if held.key != Some(key) || held.kind != kind => Verdict::OtherHolder(held),
        Some(_) => {
            let other = |registration: &&Registration| registration.key != key;
            let others: Vec<_> = state.registrations.iter().filter(other).cloned().collect();
            if others.is_empty() {
                Verdict::Alone
            } else {
                Verdict::Others(others)
            }
        }
    }
}

/// Counts the registrations with this key.
pub(super) fn count_registrations(state: &PersistentState, key: Key) -> usize {
    let own = |registration: &&Registration| registration.key == key;
    state.registrations.iter().filter(own).count()
}

/// Counts the initiator ports that the disk reports for this key.
pub(super) fn count_ports_with_key(state: &PersistentState, key: Key) -> usize {
    let own = |registration: &&Registration| registration.key == key;
    let port = |registration: &Registration| match &registration.nexus {
        Some(NexusId::Scsi { initiator, .. }) => Some(initiator.clone()),
        Some(NexusId::Nvme { .. }) | None => None,
    };
    let ports = state.registrations.iter().filter(own).filter_map(port);
    ports.collect::<BTreeSet<_>>().len()
}

/// Returns the distinct keys of these registrations, in order. One PREEMPT removes all
/// registrations with the same key.
pub(super) fn keys_to_preempt(registrations: &[Registration]) -> Vec<Key> {
    let mut keys: Vec<Key> = Vec::new();
    for registration in registrations {
        if !keys.contains(&registration.key) {
            keys.push(registration.key);
        }
    }
    keys
}
