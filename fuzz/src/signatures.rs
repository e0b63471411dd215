//! The harness for the signatures and partition tables on a disk.
//!
//! ```text
//! input: block size (1, as 512 << n) │ disk size (8) │ run, run, …
//! run:   offset (4, from the end of the disk if negative) │ count (1) │ count bytes
//! ```
//!
//! All other bytes of the disk are zero.

use qlog::Storage;
use quorum_arbiter::block::content::{describe_content, has_multi_mount_protection, is_written};
use quorum_arbiter::block::partitions::find_log_range;
use quorum_arbiter::disk::classify::Contents;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Limit on the bytes read, which stands in for a time limit. Three tables can name 128 partitions
/// each, and the search reads less than 192 KiB for a partition.
const READ_BYTES_MAX: usize = 3 * 128 * (192 << 10);

/// Fuzzes the search for formats and for the log. Every read must consist of whole blocks of the
/// disk, and written bytes must never pass for an empty disk.
pub fn disk_signatures(data: &[u8]) -> bool {
    let Some(disk) = SparseDisk::parse(data) else {
        return false;
    };
    let contents = Contents::of_storage(&disk);
    assert!(contents.unreadable.is_none());
    assert_eq!(contents.to_string().is_empty(), contents.found.is_empty());
    if let Some(log) = find_log_range(&disk).expect("every block is readable") {
        assert!(log.start < log.end && log.end <= disk.bytes);
    }
    assert!(disk.read.into_inner() <= READ_BYTES_MAX);

    // The ends of a disk can have any length.
    let described = describe_content(data, data, disk.bytes);
    assert_eq!(described.is_empty(), !is_written(data));
    assert!(!has_multi_mount_protection(data) || !described.is_empty());
    !contents.found.is_empty()
}

struct SparseDisk<'a> {
    block_bytes: u32,
    bytes: u64,
    runs: Vec<(u64, &'a [u8])>,
    read: AtomicUsize,
}

impl<'a> SparseDisk<'a> {
    fn parse(data: &'a [u8]) -> Option<Self> {
        let (shift, rest) = data.split_first()?;
        let (bytes, mut rest) = rest.split_first_chunk()?;
        let block_bytes = 512 << (shift % 4);
        let bytes = u64::from_be_bytes(*bytes) / u64::from(block_bytes) * u64::from(block_bytes);
        let mut runs = Vec::new();
        while let Some((offset, [count, more @ ..])) = rest.split_first_chunk() {
            let offset = i64::from(i32::from_be_bytes(*offset));
            let (run, after) = more.split_at(more.len().min(usize::from(*count)));
            let origin = if offset < 0 { bytes } else { 0 };
            runs.push((origin.saturating_add_signed(offset), run));
            rest = after;
        }
        Some(Self {
            block_bytes,
            bytes,
            runs,
            read: AtomicUsize::new(0),
        })
    }
}

impl Storage for SparseDisk<'_> {
    fn region_bytes(&self) -> u64 {
        self.bytes
    }

    fn block_bytes(&self) -> u32 {
        self.block_bytes
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let (length, block) = (buffer.len() as u64, u64::from(self.block_bytes));
        assert!(offset.is_multiple_of(block) && length.is_multiple_of(block));
        assert!(offset + length <= self.bytes);
        self.read.fetch_add(buffer.len(), Ordering::Relaxed);
        buffer.fill(0);
        let index = |distance| usize::try_from(distance).unwrap_or(usize::MAX);
        for (start, run) in &self.runs {
            let from = run.get(index(offset.saturating_sub(*start))..);
            let to = buffer.get_mut(index(start.saturating_sub(offset))..);
            if let Some((from, to)) = from.zip(to) {
                let count = from.len().min(to.len());
                to[..count].copy_from_slice(&from[..count]);
            }
        }
        Ok(())
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        panic!("the search writes")
    }

    fn flush(&self) -> io::Result<()> {
        panic!("the search flushes")
    }
}
