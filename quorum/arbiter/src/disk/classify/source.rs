//! Reads byte ranges that untrusted tables point to.

use crate::disk::block_commands::{CommandError, Geometry, TRANSFER_BYTES_MAX};
use qlog::Aligned;

type ReadBlocks<'a> = &'a mut dyn FnMut(u64, &mut [u8]) -> Result<(), CommandError>;

/// A disk that reads whole blocks.
pub(super) struct Source<'a> {
    pub(super) geometry: Geometry,
    pub(super) read_blocks: ReadBlocks<'a>,
}

impl Source<'_> {
    /// Returns `length` bytes from any offset, with zeros for those beyond the end of the disk.
    pub(super) fn read(&mut self, offset: u64, length: usize) -> Result<Aligned, CommandError> {
        let block = u64::from(self.geometry.block_bytes);
        let (start, end) = (offset / block * block, self.geometry.bytes / block * block);
        let skipped = usize::try_from(offset - start).unwrap_or(0);
        let mut bytes = Aligned::zeroed(
            (skipped + length).next_multiple_of(self.geometry.block_bytes as usize),
        );
        let present = usize::try_from(end.saturating_sub(start))
            .unwrap_or(usize::MAX)
            .min(bytes.len());
        let mut at = start;
        for piece in bytes[..present].chunks_mut(TRANSFER_BYTES_MAX as usize) {
            (self.read_blocks)(at, piece)?;
            at += piece.len() as u64;
        }
        bytes.copy_within(skipped..skipped + length, 0);
        bytes.resize(length);
        Ok(bytes)
    }
}
