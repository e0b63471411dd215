//! The start of a device, for a new log that is smaller than the device.

use qlog::{Aligned, Storage};
use std::io;
use std::sync::Arc;

/// The number of bytes at the end of a device that hold the superblock copies of any log.
const TAIL_BYTES: usize = 1 << 20;

/// The first bytes of a device. A log never accesses anything behind its region.
pub(super) struct Prefix {
    device: Arc<dyn Storage>,
    bytes: u64,
}

impl Prefix {
    /// Zeroes the end of `device`, where a reader would find the superblocks of an earlier log, and
    /// returns its first `bytes`.
    pub(super) fn prepare(device: Arc<dyn Storage>, bytes: u64) -> io::Result<Self> {
        let end = device.region_bytes();
        let length = usize::try_from(end).map_or(TAIL_BYTES, |end| end.min(TAIL_BYTES));
        device.write_durable(end - length as u64, &Aligned::zeroed(length))?;
        Ok(Self { device, bytes })
    }
}

impl Storage for Prefix {
    fn region_bytes(&self) -> u64 {
        self.bytes
    }

    fn block_bytes(&self) -> u32 {
        self.device.block_bytes()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.device.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.device.write_at(offset, bytes)
    }

    fn flush(&self) -> io::Result<()> {
        self.device.flush()
    }
}
