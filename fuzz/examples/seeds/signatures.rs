//! Seeds with the signatures and partition tables of 1 GiB disks.

use super::{Seeds, named_seeds};
use quorum_arbiter::block::partitions::lay_out;

const DISK_BYTES: u64 = 1 << 30;
const MIB: i32 = 1 << 20;

fn disk(runs: &[(i32, &[u8])]) -> Vec<u8> {
    let mut input = [&[0][..], &DISK_BYTES.to_be_bytes()].concat();
    for (offset, bytes) in runs {
        input.extend(offset.to_be_bytes());
        input.push(u8::try_from(bytes.len()).expect("a short run"));
        input.extend(*bytes);
    }
    input
}

/// Returns the end of a boot record, with each slot's type and first block.
fn boot_record(slots: &[(u8, u32)]) -> [u8; 66] {
    let mut bytes = [0; 66];
    for (entry, (kind, start)) in bytes.chunks_mut(16).zip(slots) {
        entry[4] = *kind;
        entry[8..12].copy_from_slice(&start.to_le_bytes());
    }
    bytes[64..].copy_from_slice(&[0x55, 0xaa]);
    bytes
}

pub(super) fn disk_signatures() -> Seeds {
    let layout = lay_out(7, DISK_BYTES, 512, 64 << 20).expect("room for data");
    let (_, head) = layout.table.last().expect("the primary table");
    let gpt = disk(&[
        (512, &head[512..604]),
        (1024, &head[1024..1152]),
        (MIB, b"QLOG-SB\0"),
    ]);
    let mbr = disk(&[
        (446, &boot_record(&[(0x83, 2048), (0x05, 4096)])),
        (2 * MIB + 446, &boot_record(&[(0x83, 2048)])),
        (3 * MIB, b"SBD_SBD_"),
    ]);
    let volume_group = disk(&[(512, b"LABELONE"), (4608, b"lock_type = \"sanlock\"")]);
    named_seeds(vec![
        ("gpt", gpt),
        ("mbr", mbr),
        ("shared_volume_group", volume_group),
        ("md_at_the_end", disk(&[(-8192, b"\xfc\x4e\x2b\xa9")])),
    ])
}
