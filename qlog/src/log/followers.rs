//! What an owner does for the readers that follow its log.

use super::Log;
use crate::error::WriteError;
use crate::ids::Epoch;
use crate::storage::Storage;

/// Makes the last record visible to followers: with a seal, or if the segment has no room for one,
/// with the watermark of a new superblock. An epoch without records also gets a new superblock,
/// which confirms its claim and the checkpoint that it began with.
///
/// # Errors
/// See [`WriteError`].
pub fn confirm<S: Storage>(log: &Log<S>) -> Result<(), WriteError> {
    log.seal()?;
    let state = log.lock();
    let is_confirmed = !state.unsealed && state.tail.number > 0;
    drop(state);
    if is_confirmed {
        return Ok(());
    }
    let mut roots = log.begin_change()?;
    let superblock = roots.superblock.clone();
    log.replace_superblock(&mut roots, superblock)
}

/// Returns the number by which followers know this owner's term: its first epoch.
pub fn term_of<S: Storage>(log: &Log<S>) -> Epoch {
    crate::terms::current(&log.lock_roots().superblock).0
}
