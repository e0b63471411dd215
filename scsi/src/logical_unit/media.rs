//! The unit's block storage: a trait, and an in-memory implementation.

use super::config::BLOCK_BYTES;
use std::collections::BTreeMap;

/// An I/O failure of the medium.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[error("the medium failed")]
pub struct MediaError;

/// The block storage of a logical unit. The unit validates each range first. An implementation
/// therefore receives only whole blocks, within the size in [`super::Config`].
pub trait Media {
    /// Reads blocks starting at `lba`.
    ///
    /// # Errors
    /// Fails on a medium error.
    fn read(&mut self, lba: u64, into: &mut [u8]) -> Result<(), MediaError>;

    /// Writes blocks starting at `lba`. With `through` (FUA), the data is durable on return.
    ///
    /// # Errors
    /// Fails on a medium error. Any part of the data may have been written.
    fn write(&mut self, lba: u64, data: &[u8], through: bool) -> Result<(), MediaError>;

    /// Flushes all writes to the medium.
    ///
    /// # Errors
    /// Fails on a medium error.
    fn sync(&mut self) -> Result<(), MediaError>;
}

/// One block of memory.
type Block = Box<[u8; BLOCK_BYTES as usize]>;

/// An in-memory medium with a write cache, which loses unsynced writes on power loss. Unwritten
/// blocks read as zeros and use no memory.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct MemoryMedia {
    durable: BTreeMap<u64, Block>,
    cached: BTreeMap<u64, Block>,
}

impl MemoryMedia {
    /// Creates an empty medium.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Simulates a power loss, discarding the cache.
    pub fn power_loss(&mut self) {
        self.cached.clear();
    }

    /// The block as a READ would see it.
    #[must_use]
    pub fn block(&self, lba: u64) -> [u8; BLOCK_BYTES as usize] {
        self.cached
            .get(&lba)
            .or_else(|| self.durable.get(&lba))
            .map_or([0; BLOCK_BYTES as usize], |block| **block)
    }
}

impl Media for MemoryMedia {
    fn read(&mut self, lba: u64, into: &mut [u8]) -> Result<(), MediaError> {
        for (block, at) in into.chunks_mut(BLOCK_BYTES as usize).zip(lba..) {
            block.copy_from_slice(&self.block(at)[..block.len()]);
        }
        Ok(())
    }

    fn write(&mut self, lba: u64, data: &[u8], through: bool) -> Result<(), MediaError> {
        for (chunk, at) in data.as_chunks().0.iter().zip(lba..) {
            let block: Block = Box::new(*chunk);
            if through {
                self.cached.remove(&at);
                self.durable.insert(at, block);
            } else {
                self.cached.insert(at, block);
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), MediaError> {
        self.durable.append(&mut self.cached);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_block_of_the_largest_unit_can_be_read_and_written() {
        let last = u64::MAX - 1;
        let mut media = MemoryMedia::new();
        let mut back = [0; BLOCK_BYTES as usize];
        media.write(last, &[7; BLOCK_BYTES as usize], true).unwrap();
        media.read(last, &mut back).unwrap();
        assert_eq!(back, [7; BLOCK_BYTES as usize]);
    }
}
