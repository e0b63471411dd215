//! Rebuilds a [`State`] from a log.

use super::{State, StateError, StoreError};
use crate::recover::follow::{Base, Follower};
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

/// Applies what `log` has read. Returns whether it began again from a checkpoint or an empty log.
///
/// Between two records, it lends `state` to `pause`, with the last record that it has applied to
/// it in this call. The state never goes back, so a restored one replaces it only at the end.
///
/// # Errors
/// [`StoreError::Replay`], after which `log` and `state` must be discarded.
pub fn catch_up<S: State>(
    log: &mut Follower,
    state: &mut S,
    pause: &mut dyn FnMut(&S, Option<Lsn>),
) -> Result<bool, StoreError> {
    try_checkpoint::<S>(log)?;
    let mut restored = match log.take_base() {
        Base::Unchanged => None,
        Base::Empty => Some(S::default()),
        Base::Checkpoint(upto, snapshot) => Some(S::restore(&snapshot).map_err(failed_at(upto))?),
    };
    log.take_records(|lsn, record| {
        let target = restored.as_mut().unwrap_or(state);
        target.apply(record).map_err(failed_at(lsn))?;
        pause(state, restored.is_none().then_some(lsn));
        Ok::<(), StoreError>(())
    })?;
    Ok(restored.map(|restored| *state = restored).is_some())
}

/// Checks that `S` restores a new checkpoint which only repeats the records. [`catch_up`] does that
/// unless it has been done, but this needs no state, so it can run on another thread.
///
/// # Errors
/// [`StoreError::Replay`], which [`catch_up`] then also finds.
pub fn try_checkpoint<S: State>(log: &mut Follower) -> Result<(), StoreError> {
    log.check_summary(|upto, snapshot| S::restore(snapshot).map(drop).map_err(failed_at(upto)))
}

/// Checks on a copy that `state` accepts the records that `log` still holds back. Calls
/// `pause` before each.
///
/// # Errors
/// [`StoreError::Replay`], [`StoreError::BadSnapshot`].
pub fn try_unconfirmed<S: State>(
    log: &Follower,
    state: &S,
    pause: &mut dyn FnMut(),
) -> Result<(), StoreError> {
    let mut copy = S::restore(&state.snapshot()).map_err(StoreError::BadSnapshot)?;
    log.unconfirmed().try_for_each(|(lsn, record)| {
        pause();
        copy.apply(record).map_err(failed_at(lsn))
    })
}

fn failed_at(lsn: Lsn) -> impl Fn(StateError) -> StoreError {
    move |source| StoreError::Replay { lsn, source }
}
