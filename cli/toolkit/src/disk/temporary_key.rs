//! Keys that `qctl` registers for the duration of one command, and the marker key that a disk check
//! registers before a power cycle.
//!
//! These keys are recognisable by their upper 32 bits. If a command is killed,
//! `disk check --cleanup` can therefore find and remove its keys.

use quorum_arbiter::disk::admission::{TEMPORARY_KEY_PREFIX, unused_key_with_prefix};
use quorum_arbiter::disk::classify::POWER_CYCLE_MARK_PREFIX;
use scsi::reservation::{Key, PersistentState, RegisterOptions, Verb};

/// Returns a temporary key that is not registered yet.
pub(crate) fn unused_key(state: &PersistentState) -> Key {
    unused_key_with_prefix(TEMPORARY_KEY_PREFIX, state)
}

/// Returns a marker key for the power-cycle test. The key is not registered yet.
pub(super) fn unused_marker_key(state: &PersistentState) -> Key {
    unused_key_with_prefix(POWER_CYCLE_MARK_PREFIX, state)
}

/// Returns whether `key` is a temporary key that a qctl command registered.
pub(crate) fn is_temporary(key: Key) -> bool {
    key.get() >> 32 == u64::from(TEMPORARY_KEY_PREFIX)
}

/// Returns whether `key` is a marker key for the power-cycle test.
pub(super) fn is_marker_key(key: Key) -> bool {
    key.get() >> 32 == u64::from(POWER_CYCLE_MARK_PREFIX)
}

/// Builds a REGISTER with no option other than APTPL.
pub(crate) fn register_verb(existing: Option<Key>, new: Option<Key>, aptpl: bool) -> Verb {
    Verb::Register {
        existing,
        new,
        options: RegisterOptions {
            aptpl,
            ..RegisterOptions::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_keys_and_marks_differ_from_every_other_key() {
        let state = PersistentState::default();
        let (running, mark) = (unused_key(&state), unused_marker_key(&state));
        assert!(is_temporary(running) && !is_marker_key(running));
        assert!(is_marker_key(mark) && !is_temporary(mark));
        for other in [0x5143_4845, 0xa700_0000_0100_0001] {
            let other = Key::new(other).unwrap();
            assert!(!is_temporary(other) && !is_marker_key(other));
        }
    }
}
