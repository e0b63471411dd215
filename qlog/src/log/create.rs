//! Creates a log by zeroing the whole region and then writing the first superblock.

use super::superblocks;
use crate::buffer::Aligned;
use crate::error::CreateError;
use crate::guards::Guards;
use crate::ids::{Epoch, Generation, LogId, Lsn, random_u64};
use crate::layout::{Format, RingSet, SUPERBLOCK_BYTES};
use crate::recover::roots;
use crate::storage::Storage;
use crate::superblock::{Cluster, Inactive, Superblock};

/// Number of bytes zeroed per write.
const ZEROING_CHUNK_BYTES: u64 = 1 << 20;

/// Creates a log in a region, overwriting its contents. Every block is written, so that no later
/// commit can run out of space. `progress` receives the number of bytes written so far.
///
/// # Errors
/// Returns a [`CreateError`], after which the region may be partly zeroed.
pub fn create<S: Storage>(
    storage: &S,
    format: Format,
    cluster: Cluster,
    progress: &mut dyn FnMut(u64),
) -> Result<LogId, CreateError> {
    create_from(
        storage,
        format,
        cluster,
        Origin::NEW,
        Guards::ALL_ON,
        progress,
    )
}

/// Like [`create`], but with selected guards (safety checks) disabled. Tests use this to show that
/// each guard is needed.
///
/// # Errors
/// See [`CreateError`].
#[doc(hidden)]
pub fn create_with<S: Storage>(
    storage: &S,
    format: Format,
    cluster: Cluster,
    guards: Guards,
) -> Result<LogId, CreateError> {
    create_from(storage, format, cluster, Origin::NEW, guards, &mut |_| {})
}

/// Like [`create`], but the new log's epochs exceed those of any log that it overwrites.
///
/// # Errors
/// See [`create`].
pub fn recreate<S: Storage>(
    storage: &S,
    format: Format,
    cluster: Cluster,
    progress: &mut dyn FnMut(u64),
) -> Result<LogId, CreateError> {
    let origin = Origin {
        epoch_floor: roots::highest_epoch(storage),
        ..Origin::NEW
    };
    create_from(storage, format, cluster, origin, Guards::ALL_ON, progress)
}

/// What a log takes over from an earlier one.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    /// The LSN of the first record.
    pub(crate) first: Lsn,
    /// An epoch that the first claim must exceed.
    pub(crate) epoch_floor: Epoch,
    pub(crate) inactive: Option<Inactive>,
}

impl Origin {
    pub(crate) const NEW: Self = Self {
        first: Lsn(1),
        epoch_floor: Epoch(0),
        inactive: None,
    };
}

/// Like [`create`], but the log continues from `origin`.
pub(crate) fn create_from<S: Storage>(
    storage: &S,
    format: Format,
    cluster: Cluster,
    origin: Origin,
    guards: Guards,
    progress: &mut dyn FnMut(u64),
) -> Result<LogId, CreateError> {
    let layout = format.layout()?;
    let place = format.superblock_spacing();
    if !cluster.fits_in_superblock() {
        return Err(CreateError::Region(
            "the cluster's name or timing settings are too long".into(),
        ));
    }
    if storage.region_bytes() / place * place != format.region_bytes {
        return Err(CreateError::Region(format!(
            "the region has {} bytes, but the requested log size is {}",
            storage.region_bytes(),
            format.region_bytes
        )));
    }
    if storage.block_bytes() > format.block_bytes {
        return Err(CreateError::Region(format!(
            "the device writes blocks of {} bytes, but the requested block size is {}",
            storage.block_bytes(),
            format.block_bytes
        )));
    }
    let failed = |offset| move |source| CreateError::Write { offset, source };
    let zeros = Aligned::zeroed(
        usize::try_from(ZEROING_CHUNK_BYTES.min(format.region_bytes)).expect("1 MiB"),
    );
    // Erase the old superblocks before anything else, ending with the newest superblock. Otherwise
    // a crash could leave the old log visible without its records, or in an earlier state.
    let superblock_bytes = SUPERBLOCK_BYTES.max(storage.block_bytes() as usize);
    for offset in roots::occupied_offsets(storage) {
        storage
            .write_at(offset, &zeros[..superblock_bytes])
            .map_err(failed(offset))?;
        storage.flush().map_err(failed(offset))?;
    }
    let mut offset = 0;
    while offset < format.region_bytes {
        let step = ZEROING_CHUNK_BYTES.min(format.region_bytes - offset);
        let bytes = &zeros[..usize::try_from(step).expect("1 MiB")];
        storage.write_at(offset, bytes).map_err(failed(offset))?;
        offset += step;
        progress(offset);
    }
    storage.flush().map_err(failed(0))?;
    let id = LogId(random_bytes());
    let superblock = Superblock {
        id,
        format,
        cluster,
        number: 1,
        epoch: Epoch(0),
        owner: crate::Owner::default(),
        incarnation: 0,
        start: Generation(0),
        start_lsn: origin.first,
        avoid: RingSet::default(),
        freed: RingSet::default(),
        objects: 0,
        durable: origin.first,
        sealed: Vec::new(),
        catalogues: [None, None],
        clean: None,
        parked: false,
        successor: None,
        annex: Vec::new(),
        term_details: Vec::new(),
        epoch_floor: origin.epoch_floor,
        inactive: origin.inactive,
    };
    superblocks::replace(storage, &layout, &superblock, guards)
        .map_err(|(offset, source)| CreateError::Write { offset, source })?;
    Ok(id)
}

fn random_bytes() -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&random_u64().to_le_bytes());
    bytes[8..].copy_from_slice(&random_u64().to_le_bytes());
    bytes
}
