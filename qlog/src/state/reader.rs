//! Reads a store that another handle may be writing.

use super::replay::catch_up;
use super::store::check_is_store;
use super::{State, StoreError};
use crate::Storage;
use crate::recover::follow::Follower;
use std::fmt;
use std::sync::Arc;

/// A read-only view of a [`Store`](super::Store). It takes no lock.
///
/// It never shows a change that a power cut can undo. Only a later write proves that, so **the last
/// commit appears with the next one**, or when the store is dropped or opened again.
pub struct StoreReader<S> {
    region: Arc<dyn Storage>,
    follower: Follower,
    /// `None` after a replay has failed.
    state: Option<S>,
}

impl<S: State> StoreReader<S> {
    /// Reads what the store has gained, and returns the state.
    ///
    /// # Errors
    /// [`StoreError::Read`], [`StoreError::Replay`]. A later call tries again.
    pub fn read(&mut self) -> Result<&S, StoreError> {
        if self.state.is_none() {
            self.follower = Follower::default();
        }
        self.follower.read(&self.region).map_err(StoreError::Read)?;
        let mut state = self.state.take().unwrap_or_default();
        catch_up(&mut self.follower, &mut state, &mut |_, _| {})?;
        Ok(self.state.insert(state))
    }

    /// Returns the number of records behind the state that was read last.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.follower.position().0
    }

    /// Returns whether that read left out a commit which nothing has followed yet.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.follower.unconfirmed().next().is_some()
    }
}

impl<S> fmt::Debug for StoreReader<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreReader")
            .field("position", &self.follower.position())
            .finish_non_exhaustive()
    }
}

/// Opens the store in a region for reading.
///
/// # Errors
/// See [`StoreError`].
pub fn read_store<S: State>(region: Arc<dyn Storage>) -> Result<StoreReader<S>, StoreError> {
    check_is_store(&region)?;
    let mut reader = StoreReader {
        region,
        follower: Follower::default(),
        state: None,
    };
    reader.read()?;
    Ok(reader)
}
