//! Where a region is: the seam between the log and the world.
//!
//! A storage is read and written in whole blocks at multiples of the block size. A write that has returned may
//! still be lost in a crash until a flush that began after it has returned; at a crash each sector of an
//! unflushed write is whole, absent, garbage or unreadable, in any combination.

mod checked;
#[cfg(feature = "file")]
mod claim;
#[cfg(feature = "file")]
mod file;
#[cfg(feature = "file")]
mod mapped;
mod memory;

pub use checked::CheckedReads;
pub(crate) use checked::Inconclusive;
#[cfg(feature = "file")]
pub use file::{FileStorage, Method, Probed};
#[cfg(feature = "file")]
pub use mapped::Mapped;
pub use memory::MemoryStorage;

use std::io;
use std::sync::Arc;

/// A region of fixed length. All methods may be called from several threads at once.
pub trait Storage: Send + Sync {
    /// Its length in bytes.
    fn region_bytes(&self) -> u64;

    /// The unit of reads and writes: offsets, lengths are multiples of it, and buffers start at multiples of
    /// 4096 in memory (or of this, when it is smaller). A power of two.
    fn block_bytes(&self) -> u32;

    /// Reads from the medium, not from a cache that another node's writes pass by.
    ///
    /// # Errors
    /// The operating system's, or a short read. An error of the storage's own with the kind
    /// `InvalidData`, `UnexpectedEof` or `Other` states that the blocks are damaged. Use another
    /// kind, such as `TimedOut`, for a failure that says nothing about them: see [`CheckedReads`].
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes. A short write is an error.
    ///
    /// # Errors
    /// Whatever part of it reached the medium is unknown then.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Everything that was written before is on the medium when this returns.
    ///
    /// # Errors
    /// What was written since the last flush may be on the medium or not, for good.
    fn flush(&self) -> io::Result<()>;

    /// [`Self::write_at`], then [`Self::flush`] at least of these bytes; in one call where that is cheaper.
    ///
    /// # Errors
    /// As those.
    fn write_durable(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)?;
        self.flush()
    }

    /// Writes these, each at its offset; all of them are on the medium when this returns. In any order, and with as few
    /// commands as can be.
    ///
    /// # Errors
    /// As [`Self::write_durable`].
    fn write_all_durable(&self, writes: &[(u64, &[u8])]) -> io::Result<()> {
        for (offset, bytes) in writes {
            self.write_at(*offset, bytes)?;
        }
        self.flush()
    }

    /// Keeps these bytes, each with its offset, in place of what was kept before: whoever waits for a disk reads ahead, and
    /// its storage may be another one when the disk is won. Most storages keep nothing.
    fn remember(&self, read: Vec<(u64, Vec<u8>)>) {
        drop(read);
    }

    /// Fills the buffer with what was remembered of this place; false when nothing was. The medium may have changed since,
    /// so this is for what a sum verifies.
    fn recall(&self, offset: u64, buffer: &mut [u8]) -> bool {
        let _nothing = (offset, buffer);
        false
    }

    /// A writer is about to begin: find out, if there is a choice, how [`Self::write_durable`] is best done.
    /// The block at `scratch` holds nothing.
    ///
    /// # Errors
    /// No way to write works.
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
