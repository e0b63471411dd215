//! Finds where the partitions of a GPT or an MBR begin (UEFI 2.10, 5.2 and 5.3).
//!
//! Checksums are ignored, because a host may still use the partitions of a damaged table.

use super::source::Source;
use crate::disk::block_commands::CommandError;

/// Maximum number of partitions, which also ends a loop of extended boot records.
const PARTITIONS_MAX: u8 = 128;
const MBR_BYTES: usize = 512;
const EXTENDED_TYPES: [u8; 3] = [0x05, 0x0f, 0x85];
const PROTECTIVE_TYPE: u8 = 0xee;

/// Returns each partition's number and byte offset. `head` has at least the disk's first 8 KiB.
pub(super) fn find(disk: &mut Source<'_>, head: &[u8]) -> Result<Vec<(u8, u64)>, CommandError> {
    let mut found = in_mbr(disk, head)?;
    // An image may have been made for another block size.
    for block in [512, 4096] {
        if head[block..].starts_with(b"EFI PART") {
            found.extend(in_gpt(disk, &head[block..], block as u64)?);
        }
    }
    found.retain(|(_, start)| (1..disk.geometry.bytes).contains(start));
    Ok(found)
}

fn in_gpt(
    disk: &mut Source<'_>,
    header: &[u8],
    block: u64,
) -> Result<Vec<(u8, u64)>, CommandError> {
    let count = little_endian(&header[80..84]).min(PARTITIONS_MAX.into());
    let sizes = (
        usize::try_from(count),
        usize::try_from(little_endian(&header[84..88])),
    );
    let (Ok(count @ 1..), Ok(entry_bytes @ 128..=4096)) = sizes else {
        return Ok(Vec::new());
    };
    let offset_in = |field: &[u8]| little_endian(field).saturating_mul(block);
    let table = disk.read(offset_in(&header[72..80]), count * entry_bytes)?;
    let used = (1..)
        .zip(table.chunks(entry_bytes))
        .filter(|(_, entry)| entry[..16] != [0; 16]);
    Ok(used
        .map(|(number, entry)| (number, offset_in(&entry[32..40])))
        .collect())
}

fn in_mbr(disk: &mut Source<'_>, head: &[u8]) -> Result<Vec<(u8, u64)>, CommandError> {
    let block = u64::from(disk.geometry.block_bytes);
    let (mut found, mut extended) = (Vec::new(), None);
    for slot in 0..4 {
        match mbr_entry(head, slot) {
            Some((kind, start)) if EXTENDED_TYPES.contains(&kind) => extended = Some(start),
            Some((PROTECTIVE_TYPE, _)) | None => {}
            Some((_, start)) => found.push((slot + 1, start * block)),
        }
    }
    let mut next = extended;
    for number in 5..=PARTITIONS_MAX {
        let Some((first, at)) = extended.zip(next) else {
            break;
        };
        let record = disk.read(at * block, MBR_BYTES)?;
        found.extend(mbr_entry(&record, 0).map(|(_, start)| (number, (at + start) * block)));
        next = mbr_entry(&record, 1).map(|(_, start)| first + start);
    }
    Ok(found)
}

/// Returns the type and the first block of a used slot in a boot record.
fn mbr_entry(record: &[u8], slot: u8) -> Option<(u8, u64)> {
    let entry = &record[446 + 16 * usize::from(slot)..];
    (record[510..MBR_BYTES] == [0x55, 0xaa] && entry[4] != 0)
        .then(|| (entry[4], little_endian(&entry[8..12])))
}

fn little_endian(field: &[u8]) -> u64 {
    field
        .iter()
        .rfold(0, |number, byte| number << 8 | u64::from(*byte))
}
