//! Verifies that keys are really gone after the disk reports their removal.
//!
//! A target may return GOOD for a PREEMPT and keep the victim's key, as Linux's NVMe target once
//! did when the holder sent it. Such a disk cannot be defended, because every challenger's key
//! survives its wait. This defect must be reported as such, and not as an unstable disk state.

use scsi::reservation::{Key, PersistentState};

/// The removals since a state was read.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Removals {
    keys: Vec<Key>,
    /// The generation of the state read before the removals.
    since: u32,
    /// Number of consecutive times that a key was still registered after its removal.
    kept: u32,
}

impl Removals {
    /// Starts removing the registrations found in a state of this generation.
    pub(super) const fn begin(&mut self, generation: u32) {
        self.since = generation;
    }

    /// Records that the removal of `key` returned GOOD.
    pub(super) fn record(&mut self, key: Key) {
        self.keys.push(key);
    }

    /// Checks a state read after the removals. Returns a key that is still present, and how many
    /// times in a row that has happened.
    ///
    /// Each REGISTER and PREEMPT increments the generation. If it has advanced by more than the
    /// number of removals, the key may have been registered again, for example by a challenger with
    /// several paths.
    pub(super) fn check_for_surviving_key(
        &mut self,
        state: &PersistentState,
    ) -> Option<(Key, u32)> {
        let keys = std::mem::take(&mut self.keys);
        let moved = state.generation.wrapping_sub(self.since);
        let by_others = usize::try_from(moved).is_ok_and(|moved| moved > keys.len());
        let kept = keys.iter().copied().find(|key| state.has_key(*key));
        self.kept = if kept.is_some() && !by_others {
            self.kept + 1
        } else {
            0
        };
        kept.filter(|_| !by_others).map(|key| (key, self.kept))
    }
}

/// Returns the error message for a key that the disk failed to remove.
pub(super) fn kept_key_message(key: Key) -> String {
    format!(
        "PREEMPT of key {key} returned GOOD, but the key is still registered; a disk cannot be \
         defended if its target does not remove registrants"
    )
}
