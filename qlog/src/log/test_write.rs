//! Tests whether the storage accepts a large write. See `FORMAT.md`, "Test writes".

use super::Log;
use crate::buffer::Aligned;
use crate::error::WriteError;
use crate::layout::Layout;
use crate::storage::Storage;

/// The preferred size of a test write in bytes. It exceeds a jumbo frame.
const TEST_BYTES: u64 = 16 << 10;

/// Writes and flushes blocks that no reader uses, so the write is harmless however late it lands.
///
/// # Errors
/// See [`WriteError`]. A failure poisons the handle, like that of any other write.
pub fn test_write<S: Storage>(log: &Log<S>) -> Result<(), WriteError> {
    log.check_usable(&log.lock())?;
    log.check_fencing_proof()?;
    let (offset, bytes) = test_area(log.layout());
    let mut buffer = Aligned::zeroed(usize::try_from(bytes).expect("at most 64 KiB"));
    fill_with_noise(&mut buffer, log.incarnation);
    log.storage.write_durable(offset, &buffer).map_err(|error| {
        log.fail(
            format!("a test write of {bytes} bytes failed: {error}"),
            false,
        )
    })
}

/// Returns the offset and length of the start of the spare area, or of the scratch block if that is
/// larger.
fn test_area(layout: &Layout) -> (u64, u64) {
    let format = layout.format();
    let spare = (format.region_bytes - format.used_bytes()).min(TEST_BYTES);
    if spare > format.superblock_spacing() {
        (layout.chunk(format.chunks), spare)
    } else {
        (layout.scratch(), format.superblock_spacing())
    }
}

/// Fills `buffer` with bytes that a tunnel cannot compress and an array cannot discard as zeros.
fn fill_with_noise(buffer: &mut [u8], seed: u64) {
    let mut state = seed | 1;
    for byte in buffer {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        *byte = state.to_le_bytes()[0];
    }
}

#[cfg(test)]
mod tests {
    use super::test_area;
    use crate::Format;

    #[test]
    fn default_layouts_have_unused_room_for_more_than_a_jumbo_frame() {
        for mebibytes in 1..=1024 {
            let format = Format::for_region(mebibytes << 20, 512).unwrap();
            let layout = format.layout().unwrap();
            let (offset, bytes) = test_area(&layout);
            assert!(bytes > 9216, "{mebibytes} MiB");
            assert!(offset >= layout.chunk(format.chunks - 1) + u64::from(format.chunk_bytes));
            assert!(offset + bytes <= layout.superblock(0, 0, 1));
        }
    }
}
