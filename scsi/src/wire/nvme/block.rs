//! Read, Write and Flush (NVM Command Set 1.0).
//!
//! ```text
//! Flush 00h
//! Write 01h, Read 02h   CDW10, CDW11  SLBA    CDW12  15-0 NLB (zero-based), 30 FUA
//! ```

use std::num::NonZero;

pub(crate) const FLUSH: u8 = 0x00;
pub(crate) const WRITE: u8 = 0x01;
pub(crate) const READ: u8 = 0x02;

/// Returns dwords 10 to 12 of a Read or Write.
pub(crate) fn dwords(lba: u64, blocks: NonZero<u16>, fua: bool) -> [u32; 3] {
    let lba = lba.to_le_bytes();
    let length = u32::from(blocks.get() - 1) | u32::from(fua) << 30;
    [super::le32(&lba, 0), super::le32(&lba, 4), length]
}
