//! Rebuilds a host's database from a similar one, so that only the differences cross the link.
//!
//! The host sends a hash of each block. The node uses a rolling hash to search for these blocks at
//! every offset of its local data. It then fetches the missing blocks. The hash is weak, so the
//! caller must verify the result.

use std::collections::BTreeMap;
use std::ops::Range;

/// Block size, chosen so that the hashes of a full database fit into the first reply.
const BLOCK_BYTES: usize = 8 << 10;

/// Maximum size of a gap of known bytes between two missing ranges. Fetching such a gap again is
/// cheaper than making another round trip.
const GAP_BYTES_MAX: usize = 2 * BLOCK_BYTES;

const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The hash of each block but the last, which is always fetched.
pub(super) fn block_hashes(bytes: &[u8]) -> Vec<u64> {
    let (blocks, _) = bytes[..bytes.len().saturating_sub(1)].as_chunks::<BLOCK_BYTES>();
    blocks
        .iter()
        .map(|block| block.iter().copied().fold(0, extend_hash))
        .collect()
}

/// Fills the blocks of `wanted` that occur in `similar`, and returns the ranges to fetch.
pub(super) fn fill_known_blocks(
    wanted: &mut [u8],
    hashes: &[u64],
    similar: &[u8],
) -> Vec<Range<usize>> {
    let found = find_blocks_by_hash(hashes, similar);
    let mut missing: Vec<Range<usize>> = Vec::new();
    for (index, block) in wanted.chunks_mut(BLOCK_BYTES).enumerate() {
        let start = index * BLOCK_BYTES;
        let known = hashes.get(index).and_then(|hash| found[hash]);
        match (known, missing.last_mut()) {
            (Some(known), _) if known.len() == block.len() => block.copy_from_slice(known),
            (_, Some(last)) if start - last.end <= GAP_BYTES_MAX => last.end = start + block.len(),
            _ => missing.push(start..start + block.len()),
        }
    }
    missing
}

/// Finds, for each hash, a matching block in `bytes`.
fn find_blocks_by_hash<'a>(hashes: &[u64], bytes: &'a [u8]) -> BTreeMap<u64, Option<&'a [u8]>> {
    let mut found: BTreeMap<_, _> = hashes.iter().map(|hash| (*hash, None)).collect();
    // Counts the missing hashes, grouped by their top bits. For the majority of offsets the count
    // is zero, so the lookup can be skipped.
    let mut sought = vec![0usize; 1 << 16];
    let bucket = |hash: u64| (hash >> 48) as usize;
    found.keys().for_each(|hash| sought[bucket(*hash)] += 1);
    let oldest_weight = (0..BLOCK_BYTES).fold(1, |weight, _| extend_hash(weight, 0));
    let mut hash = 0;
    for (last, byte) in bytes.iter().enumerate() {
        hash = extend_hash(hash, *byte);
        let Some(first) = (last + 1).checked_sub(BLOCK_BYTES) else {
            continue;
        };
        if sought[bucket(hash)] > 0
            && let Some(block @ None) = found.get_mut(&hash)
        {
            *block = Some(&bytes[first..=last]);
            sought[bucket(hash)] -= 1;
        }
        hash = hash.wrapping_sub(oldest_weight.wrapping_mul(bytes[first].into()));
    }
    found
}

fn extend_hash(hash: u64, byte: u8) -> u64 {
    hash.wrapping_add(byte.into()).wrapping_mul(HASH_MULTIPLIER)
}

#[cfg(test)]
mod tests {
    use super::{BLOCK_BYTES, block_hashes, fill_known_blocks};

    /// Rebuilds `theirs` from `ours`, and returns the number of blocks that had to be fetched.
    fn count_fetched_blocks(theirs: &[u8], ours: &[u8]) -> usize {
        let mut rebuilt = vec![0; theirs.len()];
        let missing = fill_known_blocks(&mut rebuilt, &block_hashes(theirs), ours);
        for range in &missing {
            rebuilt[range.clone()].copy_from_slice(&theirs[range.clone()]);
        }
        assert!(rebuilt == theirs);
        missing
            .iter()
            .map(|range| range.len().div_ceil(BLOCK_BYTES))
            .sum()
    }

    #[test]
    fn only_changed_blocks_and_the_last_one_are_fetched() {
        let ours: Vec<u8> = (0..40_960u32).flat_map(u32::to_be_bytes).collect();
        let mut theirs = ours.clone();
        theirs.splice(30_000..30_001, *b"longer");
        assert_eq!(count_fetched_blocks(&ours, &ours), 1);
        assert_eq!(count_fetched_blocks(&theirs, &ours), 2);
        assert_eq!(count_fetched_blocks(&ours, &theirs), 2);
        assert_eq!(count_fetched_blocks(&ours, b"short"), 20);
        assert_eq!(count_fetched_blocks(b"", &ours), 0);
    }
}
