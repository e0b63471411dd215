//! Moves a log to another region. See `FORMAT.md`, "Copies".
//!
//! ```text
//!   old   active ─────────────────► retired ──────────────►
//!   new           an inactive copy ─────────────► active ─►
//! ```
//!
//! Invariant: the copy becomes active only after the old log's retirement has been read back, and
//! that is written only while the old log is as it was copied.

use crate::claim::{Claim, Owner};
use crate::error::{ClaimError, OpenError, WriteError};
use crate::ids::LogId;
use crate::layout::Format;
use crate::log::activate::{ActivateError, activate};
use crate::recover::{Recovered, open, open_any, peek_any};
use crate::salvage::{SalvageError, salvage_as};
use crate::storage::Storage;
use crate::superblock::Inactive;
use std::sync::Arc;

/// Why a move is not complete.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    /// The old log does not open. It is unchanged.
    #[error(transparent)]
    Old(#[from] OpenError),
    /// The copy cannot be made. The old log is unchanged.
    #[error(transparent)]
    Copy(#[from] SalvageError),
    /// The copy lacks these objects, or has older ones. The old log is unchanged.
    #[error("the log's objects are damaged")]
    DamagedObjects,
    /// The old log was written during the move, or has been moved elsewhere.
    #[error("the old log is not the source of the new one any more")]
    Changed,
    /// The old log may or may not be retired.
    #[error("cannot retire the old log: {0}")]
    Claim(#[from] ClaimError),
    /// The old log is retired, but that is not confirmed.
    #[error("cannot retire the old log: {0}")]
    Close(#[from] WriteError),
    /// The old log is retired, and the new one may not be active yet.
    #[error("the old log is retired, but the new one was not activated: {0}")]
    Activate(#[from] ActivateError),
}

/// Copies `old` to `new`, retires it, and activates the copy. `claim` must keep all other writers
/// off `old`. `progress` receives the number of bytes of `new` formatted so far.
///
/// # Errors
/// See [`MoveError`]. If `old` is retired afterwards, [`finish_move`] does the rest.
pub fn move_log<S: Storage + ?Sized, T: Storage + ?Sized>(
    old: &Arc<S>,
    new: &Arc<T>,
    format: Format,
    claim: Claim,
    progress: &mut dyn FnMut(u64),
) -> Result<(), MoveError> {
    let before = open(Arc::clone(old), &mut ())?;
    // The key shows the protocol and the times to a later change of the new log.
    let copier = Owner {
        node: 0,
        ..claim.owner
    };
    let copied = salvage_as(old, Arc::clone(new), format, copier, progress)?;
    if let Some(damage) = copied.damage {
        return Err(damage.into());
    }
    if copied.older_objects || !copied.lost_objects.is_empty() {
        return Err(MoveError::DamagedObjects);
    }
    let to = open_any(Arc::clone(new), &mut ())
        .map_err(SalvageError::Open)?
        .id();
    let found = open(Arc::clone(old), &mut ())?;
    if found.superblock != before.superblock || found.next != copied.last.next() {
        return Err(MoveError::Changed);
    }
    retire(found, to, claim)?;
    Ok(activate(new).map(drop)?)
}

/// Completes a move that was interrupted after it had begun to retire `old`.
///
/// # Errors
/// See [`MoveError`].
pub fn finish_move<S: Storage + ?Sized, T: Storage + ?Sized>(
    old: &Arc<S>,
    new: &Arc<T>,
    claim: Claim,
) -> Result<(), MoveError> {
    let to = peek_any(new).map_err(SalvageError::Open)?.0.id;
    let found = open_any(Arc::clone(old), &mut ())?;
    if found.superblock.inactive != Some(Inactive::Retired { to }) {
        return Err(MoveError::Changed);
    }
    // What was read may be only in the disk's cache.
    retire(found, to, claim)?;
    Ok(activate(new).map(drop)?)
}

/// Claims and closes an epoch whose superblocks, one in each bank, say that the log has moved.
fn retire<S: Storage>(mut log: Recovered<S>, to: LogId, claim: Claim) -> Result<(), MoveError> {
    retire_with_claim(&mut log, to);
    Ok(log.claim(claim)?.close()?)
}

/// Makes the next claim of `log` retire it. The claimed log must then be closed.
pub const fn retire_with_claim<S: Storage>(log: &mut Recovered<S>, to: LogId) {
    log.superblock.inactive = Some(Inactive::Retired { to });
}
