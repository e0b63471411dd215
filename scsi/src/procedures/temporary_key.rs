//! Keys that `qctl` registers for the duration of one command, and the marker key that a disk check
//! registers before a power cycle.
//!
//! These keys are recognisable by their upper 32 bits. If a command is killed,
//! `disk check --cleanup` can therefore find and remove its keys.

use crate::reservation::{Key, PersistentState};
use std::time::UNIX_EPOCH;

/// "QCHE": the upper 32 bits of a temporary key.
const TEMPORARY_KEY_PREFIX: u32 = 0x5143_4845;

/// "QCMK": the upper 32 bits of a key that tests whether it survives a power cycle.
const POWER_CYCLE_MARK_PREFIX: u32 = 0x5143_4d4b;

/// Returns a temporary key that is not registered yet.
#[must_use]
pub fn unused_key(state: &PersistentState) -> Key {
    unused_key_with_prefix(TEMPORARY_KEY_PREFIX, state)
}

/// Returns a marker key for the power-cycle test. The key is not registered yet.
#[must_use]
pub fn unused_marker_key(state: &PersistentState) -> Key {
    unused_key_with_prefix(POWER_CYCLE_MARK_PREFIX, state)
}

/// Returns whether `key` is a temporary key that a qctl command registered.
#[must_use]
pub fn is_temporary(key: Key) -> bool {
    key.get() >> 32 == u64::from(TEMPORARY_KEY_PREFIX)
}

/// Returns whether `key` is a marker key for the power-cycle test.
#[must_use]
pub fn is_marker_key(key: Key) -> bool {
    key.get() >> 32 == u64::from(POWER_CYCLE_MARK_PREFIX)
}

/// Returns whether `key` is a temporary key or a marker key.
#[must_use]
pub fn is_test_key(key: Key) -> bool {
    is_marker_key(key) || is_temporary(key)
}

/// Returns a key with these upper 32 bits that is not registered yet.
fn unused_key_with_prefix(prefix: u32, state: &PersistentState) -> Key {
    // Seed from the clock's microseconds so that runs differ, and increment until the key is
    // free.
    let micros = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
    let mut serial = u32::try_from(micros & 0xffff_ffff)
        .unwrap_or_default()
        .max(1);
    loop {
        match Key::new(u64::from(prefix) << 32 | u64::from(serial)) {
            Some(key) if !state.has_key(key) => return key,
            Some(_) | None => serial = serial.wrapping_add(1),
        }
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
