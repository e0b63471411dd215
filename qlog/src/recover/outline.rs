//! An outline: the result of reading a log, encoded in a few kilobytes. It omits the records.
//!
//! A machine with local access to the medium reads and verifies the log, and produces an outline. A
//! remote owner then uses the outline to claim the log. An outline is never stored.
//!
//! ```text
//!   fixed part │ superblock │ extents │ catalogue
//! ```

use super::{LogContext, Recovered};
use crate::catalogue::Catalogue;
use crate::guards::Guards;
use crate::ids::{Generation, Lsn};
use crate::layout::SUPERBLOCK_BYTES;
use crate::storage::Storage;
use crate::superblock::{Extent, ExtentBytes, ParsedSuperblock, Superblock};
use crate::words::{Le32, Le64, to_u32};
use bytemuck::{Pod, Zeroable, bytes_of, pod_read_unaligned};

const MAGIC: [u8; 8] = *b"QLOG-OL1";

#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct OutlineFixedFields {
    magic: [u8; 8],
    last: Le64,
    highest: Le64,
    next: Le64,
    checkpoint: Le64,
    extents: Le32,
    used_newest_catalogue: u8,
    is_last_unproved: u8,
}

impl<S: Storage> Recovered<S> {
    /// Encodes the state needed to claim the log. Omits the records, the checkpoint and the
    /// recovery findings.
    #[must_use]
    pub fn outline(&self) -> Vec<u8> {
        let fixed = OutlineFixedFields {
            magic: MAGIC,
            last: Le64::new(self.last.0),
            highest: Le64::new(self.highest.0),
            next: Le64::new(self.next.0),
            checkpoint: Le64::new(self.checkpoint.0),
            extents: Le32::new(to_u32(self.extents.len())),
            used_newest_catalogue: self.used_newest_catalogue.into(),
            is_last_unproved: self.is_last_unproved.into(),
        };
        let mut bytes = bytes_of(&fixed).to_vec();
        bytes.extend(self.superblock.emit(0, Guards::ALL_ON));
        for extent in &self.extents {
            bytes.extend_from_slice(bytes_of(&extent.to_bytes()));
        }
        bytes.extend(self.catalogue.emit());
        bytes
    }

    /// Restores a recovered log from its [outline](Self::outline), without reading `storage`.
    /// Returns `None` unless the bytes are the outline of a log that fits the storage.
    ///
    /// As with [`crate::open`], claiming the log is valid only if earlier owners were fenced before
    /// the log was read.
    pub fn from_outline(storage: S, outline: &[u8]) -> Option<Self> {
        let (fixed, rest) = outline.split_at_checked(size_of::<OutlineFixedFields>())?;
        let fixed: OutlineFixedFields = pod_read_unaligned(fixed);
        let (superblock, rest) = rest.split_at_checked(SUPERBLOCK_BYTES)?;
        let ParsedSuperblock::Valid(superblock) = Superblock::parse(superblock, 0, Guards::ALL_ON)
        else {
            return None;
        };
        let length = size_of::<ExtentBytes>().checked_mul(fixed.extents.get() as usize)?;
        let (extents, catalogue) = rest.split_at_checked(length)?;
        let extents = extents.as_chunks::<{ size_of::<ExtentBytes>() }>().0.iter();
        let extents = extents.map(|bytes| pod_read_unaligned::<ExtentBytes>(bytes).decode_extent());
        let shared = LogContext::of(&superblock, Guards::ALL_ON);
        let found = Self {
            storage,
            catalogue: Catalogue::parse(catalogue, &shared.layout)?,
            shared,
            superblock: *superblock,
            used_newest_catalogue: fixed.used_newest_catalogue != 0,
            extents: extents.collect(),
            last: Generation(fixed.last.get()),
            highest: Generation(fixed.highest.get()),
            next: Lsn(fixed.next.get()),
            checkpoint: Lsn(fixed.checkpoint.get()),
            is_last_unproved: fixed.is_last_unproved != 0,
            notes: Vec::new(),
            replacement: None,
            is_relabelled: false,
        };
        (fixed.magic == MAGIC && found.is_plausible()).then_some(found)
    }

    fn is_plausible(&self) -> bool {
        let format = self.superblock.format;
        let fits = |extent: &Extent| extent.is_possible(format.segment_bytes);
        self.storage.region_bytes() >= format.region_bytes
            && self.storage.block_bytes() <= format.block_bytes
            && self.extents.len() <= 2 * format.segments as usize
            && self.extents.iter().all(fits)
            && self.highest.is_possible()
            && self.last <= self.highest
            && self.next.is_possible()
            && self.checkpoint < self.next
    }
}
