//! Takes the checkpoints of a [`State`], for the only writer of a log.
//!
//! Invariants:
//! * A snapshot replaces records only after it has been restored once.
//! * A snapshot takes at most a third of the chunks, so the next always fits beside the two kept.

use super::{State, StoreError};
use crate::{Layout, Log, Lsn, Storage};

/// Makes sure that `log` accepts a record of this size, with a checkpoint if one is due. Every
/// appended record must be durable, and `state` must reflect exactly those.
///
/// # Errors
/// [`StoreError::RecordTooLarge`], [`StoreError::StateTooLarge`] and [`StoreError::BadSnapshot`]
/// leave the log usable. [`StoreError::Write`] may not.
pub(super) fn make_room<S: State>(
    log: &Log<impl Storage>,
    state: &S,
    record_bytes: usize,
) -> Result<(), StoreError> {
    let max = log.layout().max_record_bytes() as usize;
    if record_bytes > max {
        let bytes = record_bytes;
        return Err(StoreError::RecordTooLarge { bytes, max });
    }
    if log.position().wants_checkpoint || !log.has_room_for(record_bytes) {
        write(log, &checked_snapshot(log, state)?)?;
    }
    Ok(())
}

pub(super) fn snapshot_bytes_max(layout: &Layout) -> usize {
    let format = layout.format();
    let third = format.chunk_bytes.saturating_mul(format.chunks / 3);
    third.min(layout.max_large_checkpoint_bytes()) as usize
}

/// Returns a snapshot of `state` that fits into `log`, and has been restored once.
///
/// # Errors
/// [`StoreError::StateTooLarge`] or [`StoreError::BadSnapshot`].
pub fn checked_snapshot<S: State>(
    log: &Log<impl Storage>,
    state: &S,
) -> Result<Vec<u8>, StoreError> {
    let max = snapshot_bytes_max(log.layout());
    let snapshot = state.snapshot();
    let bytes = snapshot.len();
    if bytes > max {
        return Err(StoreError::StateTooLarge { bytes, max });
    }
    S::restore(&snapshot).map_err(StoreError::BadSnapshot)?;
    Ok(snapshot)
}

/// Replaces both checkpoints, so that no recovery needs an earlier snapshot or record. Every
/// appended record must be durable, and `state` must reflect exactly those.
///
/// # Errors
/// As for [`checked_snapshot`], or [`StoreError::Write`].
pub fn force_checkpoint(log: &Log<impl Storage>, state: &impl State) -> Result<(), StoreError> {
    write_both(log, &checked_snapshot(log, state)?)
}

/// Stores a change that no record describes. If the newest checkpoint is damaged, recovery uses the
/// previous one and the records after it, so both checkpoints must contain the change. A reader
/// relies on that too: it keeps its own state after a single checkpoint.
pub(super) fn write_both(log: &Log<impl Storage>, snapshot: &[u8]) -> Result<(), StoreError> {
    write(log, snapshot)?;
    write(log, snapshot)
}

fn write(log: &Log<impl Storage>, snapshot: &[u8]) -> Result<(), StoreError> {
    let upto = Lsn(log.position().durable.0 - 1);
    (log.checkpoint_large(upto, snapshot)).map_err(StoreError::Write)?;
    #[cfg(feature = "tracing")]
    tracing::debug!(lsn = upto.0, bytes = snapshot.len(), "wrote a checkpoint");
    Ok(())
}
