//! Rebuilds a [`State`] from a log.

use super::{State, StateError, StoreError};
use crate::{Entry, Lsn, Replay};

/// A [`Replay`] that stops at the first snapshot or record that the state rejects.
#[derive(Debug)]
pub struct StateReplay<S>(Result<S, (Lsn, StateError)>);

impl<S: State> StateReplay<S> {
    /// Returns the state. Call this only after [`open`](crate::open) has succeeded.
    ///
    /// # Errors
    /// [`StoreError::Replay`].
    pub fn finish(self) -> Result<S, StoreError> {
        (self.0).map_err(|(lsn, source)| StoreError::Replay { lsn, source })
    }
}

impl<S: State> Default for StateReplay<S> {
    fn default() -> Self {
        Self(Ok(S::default()))
    }
}

impl<S: State> Replay for StateReplay<S> {
    fn checkpoint(&mut self, upto: Lsn, snapshot: &[u8]) {
        self.0 = S::restore(snapshot).map_err(|error| (upto, error));
    }

    fn record(&mut self, entry: Entry<'_>) {
        if let Ok(state) = &mut self.0
            && let Err(error) = state.apply(entry.bytes)
        {
            self.0 = Err((entry.lsn, error));
        }
    }
}
