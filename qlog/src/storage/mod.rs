//! The storage abstraction, through which the log does all its I/O.
//!
//! Storage is read and written in whole, aligned blocks. A completed write can still be lost in a
//! crash until a later flush has returned. After a crash, each sector of an unflushed write may
//! independently be intact, absent, garbage or unreadable.

mod checked;
#[cfg(feature = "file")]
mod device_lock;
#[cfg(feature = "file")]
mod file;
#[cfg(feature = "file")]
mod mapped;
mod memory;

pub use checked::CheckedReads;
pub(crate) use checked::{InconclusiveRead, may_be_medium_error};
#[cfg(feature = "file")]
pub use file::{DurabilityInfo, FileStorage, Method};
#[cfg(feature = "file")]
pub use mapped::Mapped;
pub use memory::MemoryStorage;

use std::io;
use std::sync::Arc;

/// A region of fixed length. All methods may be called from several threads at once.
pub trait Storage: Send + Sync {
    /// Returns the length of the region in bytes.
    fn region_bytes(&self) -> u64;

    /// Returns the block size: the unit of reads and writes, and a power of two. Offsets and
    /// lengths are multiples of the block size. Buffers are aligned to 4096 bytes or to the block
    /// size, whichever is smaller.
    fn block_bytes(&self) -> u32;

    /// Reads from the medium, never from a cache that could miss another node's writes.
    ///
    /// # Errors
    /// Returns an OS error, or an error for a short read. A custom error of kind `InvalidData`,
    /// `UnexpectedEof` or `Other` states that the blocks are damaged. Use another kind, such as
    /// `TimedOut`, for a failure that says nothing about them. See [`CheckedReads`].
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes `bytes` at `offset`. A short write is an error.
    ///
    /// # Errors
    /// After an error, it is unknown how much of the data reached the medium.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes all earlier writes durable.
    ///
    /// # Errors
    /// After an error, it stays unknown whether the writes since the last flush reached the medium.
    fn flush(&self) -> io::Result<()>;

    /// Performs [`Self::write_at`] and then a [`Self::flush`] that covers at least these bytes.
    /// Combines both into one operation if that is cheaper.
    ///
    /// # Errors
    /// Returns any error from the write or the flush.
    fn write_durable(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)?;
        self.flush()
    }

    /// Writes each buffer at its offset and makes them all durable, in any order and with as few
    /// commands as possible.
    ///
    /// # Errors
    /// See [`Self::write_durable`].
    fn write_all_durable(&self, writes: &[(u64, &[u8])]) -> io::Result<()> {
        for (offset, bytes) in writes {
            self.write_at(*offset, bytes)?;
        }
        self.flush()
    }

    /// Caches these buffers by offset, replacing the previous cache. This lets a node read ahead
    /// while it waits to take over a disk. The node may read the cache through a different
    /// `Storage` instance once it owns the disk. Most implementations cache nothing.
    fn remember(&self, read: Vec<(u64, Vec<u8>)>) {
        drop(read);
    }

    /// Fills `buffer` from the cache, or returns `false` on a miss. The cached data may be stale,
    /// so use this only for data that a checksum verifies.
    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        let _nothing = (offset, buffer);
        false
    }

    /// Called before writing starts, so that the storage can choose the best method for
    /// [`Self::write_durable`]. The block at `scratch` is free for trial writes.
    ///
    /// # Errors
    /// Fails if no write method works.
    fn tune(&self, scratch: u64) -> io::Result<()> {
        let _no_choice = scratch;
        Ok(())
    }
}

impl<S: Storage + ?Sized> Storage for Arc<S> {
    fn region_bytes(&self) -> u64 {
        (**self).region_bytes()
    }

    fn block_bytes(&self) -> u32 {
        (**self).block_bytes()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        (**self).read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        (**self).write_at(offset, bytes)
    }

    fn flush(&self) -> io::Result<()> {
        (**self).flush()
    }

    fn write_durable(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        (**self).write_durable(offset, bytes)
    }

    fn write_all_durable(&self, writes: &[(u64, &[u8])]) -> io::Result<()> {
        (**self).write_all_durable(writes)
    }

    fn remember(&self, read: Vec<(u64, Vec<u8>)>) {
        (**self).remember(read);
    }

    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        (**self).recall(offset, buffer)
    }

    fn tune(&self, scratch: u64) -> io::Result<()> {
        (**self).tune(scratch)
    }
}
