//! Splits a quorum disk into two partitions: the log, and data for a group that runs on the disk's
//! owner.
//!
//! ```text
//!   0       1 MiB          65 MiB                                        the last MiB
//!   │ table │ log          │ rest: a file system of the group `quorum:`  │ backup table │
//! ```
//!
//! The partition table is a GPT (UEFI 2.10, 5.3), so every kernel and tool can see that the disk is
//! in use, and by what. The table is written once, when the cluster is created. Nodes do not read
//! it, but operator tools use it to find the log.

use qlog::{Aligned, Storage};
use quorum_host::process::children::{self, TOOL_TIMEOUT};
use std::io;
use std::ops::Range;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Alignment of partition boundaries, in bytes.
const ALIGN: u64 = 1 << 20;

/// Minimum size of the data partition, in bytes. If less space remains, it goes to the log instead.
const DATA_BYTES_MIN: u64 = 16 << 20;

/// Number of table entries. All tools expect 128 entries of 128 bytes.
const GPT_ENTRY_COUNT: u32 = 128;
const ENTRY_BYTES: u32 = 128;
const TABLE_BYTES: usize = (GPT_ENTRY_COUNT * ENTRY_BYTES) as usize;
const HEADER_BYTES: u32 = 92;

/// The number of the data partition, which follows the log.
const DATA_PARTITION: u32 = 2;

/// The "reserved" partition type, which no tool touches (8da63339-0007-60c0-c436-083ac8230908).
const RESERVED_TYPE_GUID: u128 = 0x0809_23c8_3a08_36c4_60c0_0007_8da6_3339;
/// The name of the partition with the log.
const LOG_NAME: &str = "cluster log";
/// The partition type for Linux file systems (0fc63daf-8483-4772-8e79-3d69d8477de4).
const FILE_SYSTEM_TYPE_GUID: u128 = 0xe47d_47d8_693d_798e_4772_8483_0fc6_3daf;

/// How a disk is laid out.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Layout {
    /// The byte range of the log.
    pub log: Range<u64>,
    /// The byte range of the data partition.
    pub rest: Range<u64>,
    /// The writes that create the partition table, as (offset, data).
    pub table: Vec<(u64, Vec<u8>)>,
}

/// Computes the layout for a log of `log_bytes`. `id` must be random and unique to the disk.
/// Returns `None` if there is no room for a data partition.
#[must_use]
pub fn lay_out(id: u128, disk_bytes: u64, block_bytes: u32, log_bytes: u64) -> Option<Layout> {
    let block = u64::from(block_bytes);
    if !block_bytes.is_power_of_two() || !(512..=4096).contains(&block_bytes) {
        return None;
    }
    let blocks = disk_bytes / block;
    let log = ALIGN..ALIGN + log_bytes.next_multiple_of(ALIGN);
    let end = (blocks * block).checked_sub(ALIGN)? / ALIGN * ALIGN;
    let rest = log.end..end;
    if rest.end < rest.start.checked_add(DATA_BYTES_MIN)? {
        return None;
    }
    let mut entries = vec![0; TABLE_BYTES];
    let parts = [
        (RESERVED_TYPE_GUID, &log, LOG_NAME),
        (FILE_SYSTEM_TYPE_GUID, &rest, "cluster data"),
    ];
    for (number, (kind, range, name)) in (1..).zip(parts) {
        let at = (number as usize - 1) * ENTRY_BYTES as usize;
        let entry = &mut entries[at..at + ENTRY_BYTES as usize];
        entry[..16].copy_from_slice(&kind.to_le_bytes());
        entry[16..32].copy_from_slice(&(id ^ number).to_le_bytes());
        entry[32..40].copy_from_slice(&(range.start / block).to_le_bytes());
        entry[40..48].copy_from_slice(&(range.end / block - 1).to_le_bytes());
        let name = utf16_le(name);
        entry[56..56 + name.len()].copy_from_slice(&name);
    }
    let entries_blocks = (TABLE_BYTES as u64).div_ceil(block);
    let last = blocks - 1;
    let header = |own: u64, other: u64, entries_at: u64| {
        let mut header = vec![0; HEADER_BYTES as usize];
        header[..8].copy_from_slice(b"EFI PART");
        let version: u32 = 0x0001_0000;
        header[8..12].copy_from_slice(&version.to_le_bytes());
        header[12..16].copy_from_slice(&HEADER_BYTES.to_le_bytes());
        header[24..32].copy_from_slice(&own.to_le_bytes());
        header[32..40].copy_from_slice(&other.to_le_bytes());
        header[40..48].copy_from_slice(&(2 + entries_blocks).to_le_bytes());
        header[48..56].copy_from_slice(&(last - 1 - entries_blocks).to_le_bytes());
        header[56..72].copy_from_slice(&id.to_le_bytes());
        header[72..80].copy_from_slice(&entries_at.to_le_bytes());
        header[80..84].copy_from_slice(&GPT_ENTRY_COUNT.to_le_bytes());
        header[84..88].copy_from_slice(&ENTRY_BYTES.to_le_bytes());
        header[88..92].copy_from_slice(&crc32fast::hash(&entries).to_le_bytes());
        let sum = crc32fast::hash(&header);
        header[16..20].copy_from_slice(&sum.to_le_bytes());
        header.resize(block_bytes as usize, 0);
        header
    };
    let mut head = protective_mbr(blocks, block_bytes as usize);
    head.extend(header(1, last, 2));
    head.extend(&entries);
    head.resize(head.len().next_multiple_of(block_bytes as usize), 0);
    let copy_at = last - entries_blocks;
    let mut copy = entries.clone();
    copy.resize(copy.len().next_multiple_of(block_bytes as usize), 0);
    copy.extend(header(last, 1, copy_at));
    // Write the backup table first, so that the primary table never exists without a backup.
    let table = vec![(copy_at * block, copy), (0, head)];
    Some(Layout { log, rest, table })
}

fn utf16_le(name: &str) -> Vec<u8> {
    name.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Returns the log's byte range, or `None` if the disk does not have this layout.
///
/// # Errors
/// Fails if the disk cannot be read.
pub fn find_log_range(disk: &dyn Storage) -> io::Result<Option<Range<u64>>> {
    // Read enough for the header and the first entry, with either block size.
    let mut head = Aligned::zeroed(4 * 4096);
    if disk.region_bytes() < head.len() as u64 {
        return Ok(None);
    }
    disk.read_at(0, &mut head)?;
    let entry = |block: usize| {
        let entry = &head[2 * block..][..ENTRY_BYTES as usize];
        let number = |at: usize| {
            let bytes = entry[at..at + 8].try_into().unwrap_or_default();
            u64::from_le_bytes(bytes)
        };
        let name = utf16_le(LOG_NAME);
        let is_ours = head[block..].starts_with(b"EFI PART")
            && entry.starts_with(&RESERVED_TYPE_GUID.to_le_bytes())
            && entry[56..].starts_with(&name)
            && entry[56 + name.len()..].iter().all(|byte| *byte == 0);
        let block = block as u64;
        let start = number(32).checked_mul(block)?;
        let end = number(40).checked_add(1)?.checked_mul(block)?;
        (is_ours && start < end && end <= disk.region_bytes()).then_some(start..end)
    };
    Ok([512, 4096].into_iter().find_map(entry))
}

/// Builds the protective MBR. Tools without GPT support see it as a single partition covering the
/// whole disk.
fn protective_mbr(blocks: u64, block_bytes: usize) -> Vec<u8> {
    let mut first = vec![0; block_bytes];
    let covered = u32::try_from(blocks - 1).unwrap_or(u32::MAX);
    first[446..454].copy_from_slice(&[0, 0, 2, 0, 0xee, 0xff, 0xff, 0xff]);
    first[454..458].copy_from_slice(&1_u32.to_le_bytes());
    first[458..462].copy_from_slice(&covered.to_le_bytes());
    first[510..512].copy_from_slice(&[0x55, 0xaa]);
    first
}

/// Returns the device node of the data partition on `disk`, or `None` if there is none.
///
/// Triggers a rescan if the kernel does not know the partition. This happens when the table was
/// written without notifying the kernel, for example by another node.
///
/// # Errors
/// Fails if the disk does not exist.
pub fn data_partition_device(disk: &Path) -> io::Result<Option<PathBuf>> {
    if let Some(tool) = crate::host::partition_tool::needed_for(disk) {
        let mut rescan = Command::new(tool);
        rescan.arg("-u").arg(disk).process_group(0);
        children::output(&mut rescan, b"", TOOL_TIMEOUT)?;
    }
    find_data_partition(disk)
}

pub(crate) fn find_data_partition(disk: &Path) -> io::Result<Option<PathBuf>> {
    let node = disk.canonicalize()?;
    let name = node.file_name().unwrap_or_default();
    let disk = Path::new("/sys/class/block").join(name);
    let number = |partition: &Path| -> Option<u32> {
        let read = |file| std::fs::read_to_string(partition.join(file)).ok();
        // Under device mapper, each partition is a separate device.
        let mapped = || {
            let uuid = read("dm/uuid")?;
            Some(uuid.strip_prefix("part")?.split('-').next()?.to_owned())
        };
        read("partition").or_else(mapped)?.trim().parse().ok()
    };
    let entries = |directory: PathBuf| std::fs::read_dir(directory).into_iter().flatten().flatten();
    let mut found = entries(disk.clone()).chain(entries(disk.join("holders")));
    let found = found.find(|entry| number(&entry.path()) == Some(DATA_PARTITION));
    Ok(found.map(|entry| Path::new("/dev").join(entry.file_name())))
}

#[cfg(test)]
mod tests {
    use super::{ALIGN, find_log_range, lay_out};
    use qlog::storage::MemoryStorage;
    use std::process::Command;
    use test_support::Scratch;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_small_disk_is_all_log() {
        assert_eq!(lay_out(1, 64 * MIB, 512, 64 * MIB), None);
        assert_eq!(lay_out(1, 81 * MIB, 512, 64 * MIB), None);
        assert!(lay_out(1, 82 * MIB, 512, 64 * MIB).is_some());
        assert_eq!(lay_out(1, 0, 512, 64 * MIB), None);
        assert_eq!(lay_out(1, 100 * MIB, 520, 64 * MIB), None);
    }

    #[test]
    fn partx_reads_the_expected_partitions() {
        for block in [512, 4096] {
            let bytes = 100 * MIB + 4096;
            let layout = lay_out(7, bytes, block, 64 * MIB).unwrap();
            assert_eq!(layout.log, ALIGN..65 * MIB);
            assert_eq!(layout.rest, 65 * MIB..99 * MIB);
            let mut image = vec![0; usize::try_from(bytes).unwrap()];
            for (at, part) in layout.table {
                let at = usize::try_from(at).unwrap();
                image[at..at + part.len()].copy_from_slice(&part);
            }
            let disk = MemoryStorage::from_image(image.clone(), 4096);
            assert_eq!(find_log_range(&disk).unwrap(), Some(layout.log));
            let other = |image: &mut [u8]| image[2 * block as usize + 56] ^= 1;
            disk.alter(other);
            assert_eq!(find_log_range(&disk).unwrap(), None, "another's partition");
            let file = Scratch::vacant();
            std::fs::write(&file, image).unwrap();
            let mut partx = Command::new("partx");
            partx.args(["--raw", "--noheadings", "--output=START,SECTORS,NAME,TYPE"]);
            partx.args(["--sector-size", &block.to_string()]);
            let output = partx.arg(&file).output();
            let output = String::from_utf8(output.unwrap().stdout).unwrap();
            // In units of 512 bytes.
            let expected = "2048 131072 cluster\\x20log 8da63339-0007-60c0-c436-083ac8230908\n\
                133120 69632 cluster\\x20data 0fc63daf-8483-4772-8e79-3d69d8477de4\n";
            assert_eq!(output, expected);
        }
    }
}
