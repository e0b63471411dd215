//! A disk for many short runs from one base image. Writes overlay the image sector by sector, and
//! every flush is a point at which a crash can be examined.

use super::oracle::Oracle;
use super::tape::checked_range;
use super::world::{SharedOracle, lock};
use qlog::Storage;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Size in bytes of the unit that a crash keeps or loses atomically.
pub(crate) const SECTOR: usize = 64;

/// Bytes that were written or that reached the disk.
#[derive(Clone, Debug)]
pub(crate) struct Patch {
    pub(crate) offset: usize,
    pub(crate) bytes: Arc<[u8]>,
}

/// The changes on top of the base image at the start of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Layer {
    pub(crate) patches: Vec<Patch>,
    /// Number of patches that have been flushed.
    pub(crate) flushed: usize,
    /// Sectors that cannot be read.
    pub(crate) broken: BTreeSet<usize>,
}

/// A flush with pending writes. If a crash occurs just before this flush, each write since the
/// previous flush may or may not be on the disk.
#[derive(Clone, Debug)]
pub(crate) struct CrashPoint {
    pub(crate) flushed: usize,
    pub(crate) upto: usize,
    /// The oracle's state at this point.
    pub(crate) oracle: Oracle,
}

pub(crate) struct Overlay {
    base: Arc<Vec<u8>>,
    block: u32,
    oracle: SharedOracle,
    core: Mutex<OverlayState>,
}

struct OverlayState {
    layer: Layer,
    crash_points: Vec<CrashPoint>,
}

impl std::fmt::Debug for Overlay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("overlay")
    }
}

impl Overlay {
    pub(crate) fn new(
        base: &Arc<Vec<u8>>,
        block: u32,
        layer: Layer,
        oracle: &SharedOracle,
    ) -> Arc<Self> {
        let core = OverlayState {
            layer,
            crash_points: Vec::new(),
        };
        Arc::new(Self {
            base: Arc::clone(base),
            block,
            oracle: Arc::clone(oracle),
            core: Mutex::new(core),
        })
    }

    fn lock(&self) -> MutexGuard<'_, OverlayState> {
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn layer(&self) -> Layer {
        self.lock().layer.clone()
    }

    pub(crate) fn crash_points(&self) -> Vec<CrashPoint> {
        self.lock().crash_points.clone()
    }
}

/// Reads from `base` with `patches` applied.
pub(crate) fn read(base: &[u8], patches: &[Patch], offset: usize, buffer: &mut [u8]) {
    buffer.copy_from_slice(&base[offset..][..buffer.len()]);
    let end = offset + buffer.len();
    for patch in patches {
        let from = patch.offset.max(offset);
        let to = (patch.offset + patch.bytes.len()).min(end);
        if from < to {
            buffer[from - offset..to - offset]
                .copy_from_slice(&patch.bytes[from - patch.offset..to - patch.offset]);
        }
    }
}

impl Storage for Overlay {
    fn region_bytes(&self) -> u64 {
        self.base.len() as u64
    }

    fn block_bytes(&self) -> u32 {
        self.block
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let start = checked_range(self.base.len(), offset, buffer.len())?.start;
        let core = self.lock();
        let sectors = start / SECTOR..(start + buffer.len()).div_ceil(SECTOR);
        if core.layer.broken.range(sectors).next().is_some() {
            return Err(io::Error::other("medium error"));
        }
        read(&self.base, &core.layer.patches, start, buffer);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let start = checked_range(self.base.len(), offset, bytes.len())?.start;
        let mut core = self.lock();
        for sector in start / SECTOR..(start + bytes.len()) / SECTOR {
            core.layer.broken.remove(&sector);
        }
        core.layer.patches.push(Patch {
            offset: start,
            bytes: bytes.into(),
        });
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        let oracle = lock(&self.oracle).clone();
        let mut core = self.lock();
        let (flushed, upto) = (core.layer.flushed, core.layer.patches.len());
        if flushed < upto {
            core.crash_points.push(CrashPoint {
                flushed,
                upto,
                oracle,
            });
            core.layer.flushed = upto;
        }
        Ok(())
    }
}
