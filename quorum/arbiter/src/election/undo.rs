//! Undoes whatever [`State::apply`] changed before it rejected a record. The log never gets that
//! record, so the next leader would otherwise have a different state.

use super::{State, StateError};

/// A new snapshot is taken when the records are larger than both this and the last snapshot. The
/// cost of snapshots is therefore proportional to the bytes committed.
const RECORD_BYTES_MIN: usize = 64 << 10;

/// A recent snapshot, and the records that were applied after it.
pub(super) struct Undo {
    snapshot: Vec<u8>,
    records: Vec<Vec<u8>>,
    record_bytes: usize,
}

impl Undo {
    pub(super) fn new(state: &impl State) -> Self {
        Self {
            snapshot: state.snapshot(),
            records: Vec::new(),
            record_bytes: 0,
        }
    }

    /// Notes that `state` has accepted `record`.
    pub(super) fn push(&mut self, record: &[u8], state: &impl State) {
        self.record_bytes += record.len() + size_of::<Vec<u8>>();
        if self.record_bytes > self.snapshot.len().max(RECORD_BYTES_MIN) {
            *self = Self::new(state);
        } else {
            self.records.push(record.to_vec());
        }
    }

    /// Returns the state after the last accepted record.
    pub(super) fn rebuild<S: State>(&mut self) -> Result<S, StateError> {
        let mut state = S::restore(&self.snapshot)?;
        if !self.records.is_empty() {
            self.records.iter().try_for_each(|it| state.apply(it))?;
            *self = Self::new(&state);
        }
        Ok(state)
    }
}
