//! Lets a copy of a log accept an owner. See `FORMAT.md`, "Copies".

use super::superblocks;
use crate::buffer::Aligned;
use crate::error::OpenError;
use crate::guards::Guards;
use crate::recover::open_any;
use crate::storage::Storage;
use crate::superblock::{Inactive, Superblock};
use std::io;
use std::sync::Arc;

/// Why a copy was not activated.
#[derive(Debug, thiserror::Error)]
pub enum ActivateError {
    /// The log does not open, or is retired. Nothing was written.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The copying was interrupted. Nothing was written.
    #[error("the copy is incomplete, because its copying was interrupted")]
    Incomplete,
    /// A write failed. The log may be active, and another call finds out.
    #[error("cannot write at byte {offset}: {source}")]
    Write {
        /// The byte offset in the region.
        offset: u64,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// Lets the copy from a [`salvage`](crate::salvage()) accept an owner. The caller states that its
/// source will never have one again. Returns `false` if the log was active already.
///
/// # Errors
/// See [`ActivateError`].
pub fn activate<S: Storage + ?Sized>(copy: &Arc<S>) -> Result<bool, ActivateError> {
    let found = open_any(Arc::clone(copy), &mut ())?;
    let (newest, layout, guards) = (found.superblock, found.shared.layout, Guards::ALL_ON);
    match newest.inactive {
        None => return Ok(false),
        Some(why @ Inactive::Retired { .. }) => return Err(OpenError::Inactive(why).into()),
        Some(Inactive::Copy) if newest.clean.is_none() => return Err(ActivateError::Incomplete),
        Some(Inactive::Copy) => {}
    }
    let failed = |(offset, source)| ActivateError::Write { offset, source };
    // Earlier versions refuse the log while any superblock has the feature bit. Other slots are
    // erased first, because an owner may use them as soon as the log is active.
    let zeros =
        Aligned::zeroed(usize::try_from(newest.format.superblock_spacing()).expect("64 KiB"));
    for place in superblocks::read_all(copy, &layout, guards)? {
        if place.superblock().is_some_and(|it| it.epoch < newest.epoch) {
            let erased = copy.write_durable(place.offset, &zeros);
            erased.map_err(|error| failed((place.offset, error)))?;
        }
    }
    for number in [newest.number + 1, newest.number + 2] {
        let active = Superblock {
            number,
            inactive: None,
            ..newest.clone()
        };
        superblocks::replace(copy, &layout, &active, guards).map_err(failed)?;
    }
    Ok(true)
}
