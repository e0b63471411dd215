//! Detects existing data on a disk. Every command that overwrites or tests a disk relies on this
//! check.
//!
//! Invariant: any non-zero byte counts as content, whether or not it is recognised.

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

/// What [`recognise`] calls a member of an LVM volume group.
pub const PHYSICAL_VOLUME: &str = "an LVM physical volume";
/// What it calls a log, by any of its superblocks.
pub const QUORUM_LOG: &str = "a quorum log";
/// What it calls a log by the superblock that follows the first 32 KiB.
pub const QUORUM_LOG_COPY: &str = "a quorum log (its second copy)";

/// A format's description, and the offset and value of its magic bytes.
struct Signature {
    what: &'static str,
    /// The byte offset from the start of the disk, or back from the end for a tail signature.
    offset: usize,
    bytes: &'static [u8],
}

const SIGNATURES: [Signature; 39] = [
    signature_at("a GUID partition table", 512, b"EFI PART"),
    signature_at("a GUID partition table (4 KiB blocks)", 4096, b"EFI PART"),
    signature_at("a partition table (MBR)", 510, b"\x55\xaa"),
    signature_at("a Windows dynamic disk (LDM)", 3072, b"PRIVHEAD"),
    signature_at("an ext2, ext3 or ext4 file system", 1080, b"\x53\xef"),
    signature_at("an XFS file system", 0, b"XFSB"),
    signature_at("an NTFS file system", 3, b"NTFS    "),
    signature_at("a BitLocker volume", 3, b"-FVE-FS-"),
    signature_at("an exFAT file system", 3, b"EXFAT   "),
    signature_at("a FAT file system", 54, b"FAT1"),
    signature_at("a FAT file system", 82, b"FAT32   "),
    signature_at("a btrfs file system", 65_600, b"_BHRfS_M"),
    signature_at("an F2FS file system", 1024, b"\x10\x20\xf5\xf2"),
    signature_at("a squashfs file system", 0, b"hsqs"),
    signature_at("an ISO 9660 file system", 32_769, b"CD001"),
    signature_at("a ZFS member", 131_072, b"\x0c\xb1\xba\0\0\0\0\0"),
    signature_at("a ZFS member", 132_096, b"\x0c\xb1\xba\0\0\0\0\0"),
    signature_at("a ZFS member", 135_168, b"\x0c\xb1\xba\0\0\0\0\0"),
    signature_at(
        "a ZFS member",
        262_144 - 40,
        b"\x11\x7a\x0c\xb1\x7a\xda\x10\x02",
    ),
    signature_at(
        "a ZFS member",
        16_384 - 40,
        b"\x11\x7a\x0c\xb1\x7a\xda\x10\x02",
    ),
    signature_at(
        "a ZFS member",
        131_072 - 40,
        b"\x11\x7a\x0c\xb1\x7a\xda\x10\x02",
    ),
    signature_at("swap space", 4086, b"SWAPSPACE2"),
    signature_at(PHYSICAL_VOLUME, 0, b"LABELONE"),
    signature_at(PHYSICAL_VOLUME, 512, b"LABELONE"),
    signature_at(PHYSICAL_VOLUME, 1024, b"LABELONE"),
    signature_at(PHYSICAL_VOLUME, 1536, b"LABELONE"),
    signature_at("an md member (1.1)", 0, b"\xfc\x4e\x2b\xa9"),
    signature_at("an md member (1.2)", 4096, b"\xfc\x4e\x2b\xa9"),
    signature_at(
        "a bcache member",
        4096 + 24,
        b"\xc6\x85\x73\xf6\x4e\x1a\x45\xca",
    ),
    signature_at("a LUKS volume", 0, b"LUKS\xba\xbe"),
    signature_at("a Ceph BlueStore device", 0, b"bluestore block device"),
    signature_at(QUORUM_LOG, 0, b"QLOG-SB\0"),
    signature_at(QUORUM_LOG, 4096, b"QLOG-SB\0"),
    signature_at(QUORUM_LOG, 8192, b"QLOG-SB\0"),
    signature_at(QUORUM_LOG, 12_288, b"QLOG-SB\0"),
    signature_at(QUORUM_LOG, 16_384, b"QLOG-SB\0"),
    signature_at(QUORUM_LOG, 20_480, b"QLOG-SB\0"),
    signature_at(QUORUM_LOG, 24_576, b"QLOG-SB\0"),
    signature_at(QUORUM_LOG, 28_672, b"QLOG-SB\0"),
];

/// The formats that several hosts write at once, without registering a key.
const SHARED_SIGNATURES: [Signature; 11] = [
    signature_at("a GFS2 file system", 65_536, b"\x01\x16\x19\x70"),
    signature_at("an OCFS2 file system", 1024, b"OCFSV2"),
    signature_at("an OCFS2 file system", 2048, b"OCFSV2"),
    signature_at("an OCFS2 file system", 4096, b"OCFSV2"),
    signature_at("an OCFS2 file system", 8192, b"OCFSV2"),
    signature_at("a VMFS volume", 1_048_576, b"\x0d\xd0\x01\xc0"),
    signature_at("an SBD device", 0, b"SBD_SBD_"),
    signature_at("an sfex lock disk", 0, b"SFEX"),
    signature_at("a sanlock lockspace", 0, b"\x10\x20\x21\x12"),
    signature_at("a sanlock resource lease", 0, b"\x10\x20\x15\x06"),
    signature_at("an Oracle ASM disk", 32, b"ORCLDISK"),
];

/// The lines in LVM's metadata that mark a shared volume group, where sanlock and GFS2 usually are.
const SHARED_VOLUME_GROUPS: [(&str, &[u8]); 2] = [
    (
        "a volume group shared through sanlock",
        b"lock_type = \"sanlock\"",
    ),
    ("a volume group shared through dlm", b"lock_type = \"dlm\""),
];

/// The signatures whose offsets count back from the end of the device.
const TAIL_SIGNATURES: [Signature; 5] = [
    signature_at("a GUID partition table (its second copy)", 512, b"EFI PART"),
    signature_at(
        "a GUID partition table (its second copy)",
        4096,
        b"EFI PART",
    ),
    signature_at(
        "a ZFS member (its second copy)",
        40,
        b"\x11\x7a\x0c\xb1\x7a\xda\x10\x02",
    ),
    signature_at("a DRBD backing device", 4096 - 60, b"\x83\x74\x02\x6d"),
    signature_at(QUORUM_LOG_COPY, 32_768, b"QLOG-SB\0"),
];

/// The md superblocks near the end of a disk, as (description, alignment, minimum distance from the
/// end).
const MD_TAIL_SUPERBLOCKS: [(&str, u64, u64); 2] = [
    ("an md member (1.0)", 4096, 8192),
    ("an md member (0.90)", 65_536, 65_536),
];
const MD_MAGIC: &[u8] = b"\xfc\x4e\x2b\xa9";

/// The description of content that matches no signature.
pub const UNKNOWN: &str = "bytes that are not recognised";

/// How many bytes are needed from each end of a disk to cover all known signatures.
pub const WINDOW_BYTES: usize = 1_048_576 + 4096;

const fn signature_at(what: &'static str, offset: usize, bytes: &'static [u8]) -> Signature {
    Signature {
        what,
        offset,
        bytes,
    }
}

/// Describes the content of a block device.
///
/// # Errors
/// Fails if the device cannot be read.
pub fn read(device: &Path) -> io::Result<Vec<&'static str>> {
    let mut device = File::open(device)?;
    // If a process has kept the device open, cached pages may predate another node's writes.
    posix_fadvise(&device, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
    let bytes = device.seek(SeekFrom::End(0))?;
    let window = u64::try_from(WINDOW_BYTES).unwrap_or(u64::MAX).min(bytes);
    let mut read = |from| {
        let mut part = Vec::new();
        device.seek(SeekFrom::Start(from))?;
        (&mut device).take(window).read_to_end(&mut part)?;
        io::Result::Ok(part)
    };
    Ok(describe_content(&read(0)?, &read(bytes - window)?, bytes))
}

/// Describes a disk's content, given its size and up to [`WINDOW_BYTES`] from each end.
pub fn describe_content(head: &[u8], tail: &[u8], disk_bytes: u64) -> Vec<&'static str> {
    let mut found = recognise(head);
    found.extend(recognise_tail(tail, disk_bytes));
    if found.is_empty() && (is_written(head) || is_written(tail)) {
        found.push(UNKNOWN);
    }
    found
}

/// Returns whether any byte is non-zero.
pub fn is_written(bytes: &[u8]) -> bool {
    bytes.iter().any(|byte| *byte != 0)
}

/// Returns the distinct formats recognised at the start of a disk.
pub fn recognise(head: &[u8]) -> Vec<&'static str> {
    let mut found = matching_formats(&SIGNATURES, head, Some);
    found.extend(matching_formats(&SHARED_SIGNATURES, head, Some));
    found
}

/// Returns the formats at the start of a disk that several hosts write at once.
pub fn recognise_shared(head: &[u8]) -> Vec<&'static str> {
    let mut found = matching_formats(&SHARED_SIGNATURES, head, Some);
    if head
        .chunks(512)
        .take(4)
        .any(|sector| sector.starts_with(b"LABELONE"))
    {
        let has = |line: &[u8]| head.windows(line.len()).any(|bytes| bytes == line);
        found.extend(
            SHARED_VOLUME_GROUPS
                .iter()
                .filter(|(_, line)| has(line))
                .map(|(what, _)| what),
        );
    }
    found
}

/// Returns the shared formats that begin `offset` bytes into a disk, or have their signature there.
pub fn recognise_shared_sample(sample: &[u8], offset: usize) -> Vec<&'static str> {
    matching_formats(&SHARED_SIGNATURES, sample, |at| {
        Some(at.checked_sub(offset).unwrap_or(at))
    })
}

/// Returns the distinct formats recognised at the end of a disk. `tail` must end where the disk
/// ends.
pub fn recognise_tail(tail: &[u8], disk_bytes: u64) -> Vec<&'static str> {
    let mut found = matching_formats(&TAIL_SIGNATURES, tail, |back| tail.len().checked_sub(back));
    for (what, multiple, back) in MD_TAIL_SUPERBLOCKS {
        let from_the_end = back + disk_bytes % multiple;
        let start = usize::try_from(from_the_end)
            .ok()
            .and_then(|back| tail.len().checked_sub(back));
        if start.is_some_and(|start| tail[start..].starts_with(MD_MAGIC)) {
            found.push(what);
        }
    }
    found
}

fn matching_formats(
    signatures: &[Signature],
    bytes: &[u8],
    place: impl Fn(usize) -> Option<usize>,
) -> Vec<&'static str> {
    let mut found: Vec<&'static str> = signatures
        .iter()
        .filter(|signature| {
            place(signature.offset).is_some_and(|start| {
                bytes.get(start..start + signature.bytes.len()) == Some(signature.bytes)
            })
        })
        .map(|signature| signature.what)
        .collect();
    found.dedup();
    found
}

/// Returns whether an ext4 superblock has INCOMPAT_MMP. Multi-mount protection writes to the disk
/// every few seconds, and waits for other hosts that do so.
pub fn has_multi_mount_protection(head: &[u8]) -> bool {
    const EXT_SUPERBLOCK_OFFSET: usize = 1024;
    const INCOMPAT_FEATURES_OFFSET: usize = EXT_SUPERBLOCK_OFFSET + 0x60;
    const FEATURE_INCOMPAT_MMP: u32 = 0x0100;
    let is_ext = head.get(1080..1082) == Some(b"\x53\xef");
    let incompat = head
        .get(INCOMPAT_FEATURES_OFFSET..INCOMPAT_FEATURES_OFFSET + 4)
        .and_then(|bytes| bytes.try_into().ok())
        .map_or(0, u32::from_le_bytes);
    is_ext && incompat & FEATURE_INCOMPAT_MMP != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk_head_with(at: usize, bytes: &[u8]) -> Vec<u8> {
        let mut head = vec![0; WINDOW_BYTES];
        head[at..at + bytes.len()].copy_from_slice(bytes);
        head
    }

    #[test]
    fn content_is_recognised_and_an_empty_disk_is_empty() {
        assert_eq!(recognise(&disk_head_with(0, b"")), [""; 0]);
        assert_eq!(
            recognise(&disk_head_with(0, b"XFSB")),
            ["an XFS file system"]
        );
        assert_eq!(
            recognise(&disk_head_with(65_600, b"_BHRfS_M")),
            ["a btrfs file system"]
        );
        assert_eq!(recognise(b"XFSB"), ["an XFS file system"]);
        assert_eq!(recognise(b""), [""; 0]);
    }

    #[test]
    fn the_end_of_a_disk_has_signatures_too() {
        const DISK_BYTES: u64 = 64 << 20;
        let mut tail = vec![0; 65_536 + 1000];
        assert_eq!(recognise_tail(&tail, DISK_BYTES), [""; 0]);
        let at = tail.len() - 512;
        tail[at..at + 8].copy_from_slice(b"EFI PART");
        tail[1000..1004].copy_from_slice(MD_MAGIC);
        assert_eq!(
            recognise_tail(&tail, DISK_BYTES),
            [
                "a GUID partition table (its second copy)",
                "an md member (0.90)"
            ]
        );
        assert_eq!(recognise_tail(b"EFI PART", DISK_BYTES), [""; 0]);
    }

    #[test]
    fn md_superblock_is_found_on_a_disk_of_unaligned_size() {
        let disk_bytes = (64 << 20) + 7 * 512;
        let mut tail = vec![0; 200_000];
        let at = tail.len() - 8192 - 7 * 512;
        tail[at..at + 4].copy_from_slice(MD_MAGIC);
        assert_eq!(recognise_tail(&tail, disk_bytes), ["an md member (1.0)"]);
    }

    #[test]
    fn unknown_bytes_at_either_end_are_content() {
        let (empty, some) = (vec![0; 4096], [&[0; 4095][..], &[1]].concat());
        assert_eq!(describe_content(&empty, &empty, 1 << 30), [""; 0]);
        assert_eq!(describe_content(&some, &empty, 1 << 30), [UNKNOWN]);
        assert_eq!(describe_content(&empty, &some, 1 << 30), [UNKNOWN]);
    }

    #[test]
    fn multi_mount_protection_is_seen_on_ext4_only() {
        let mut ext4 = disk_head_with(1080, b"\x53\xef");
        assert!(!has_multi_mount_protection(&ext4));
        ext4[1024 + 0x61] = 0x01;
        assert!(has_multi_mount_protection(&ext4));
        assert!(!has_multi_mount_protection(&disk_head_with(
            1024 + 0x61,
            b"\x01"
        )));
        assert!(!has_multi_mount_protection(b""));
    }
}
