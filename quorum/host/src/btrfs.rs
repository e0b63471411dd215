//! Identifies the devices of a btrfs, which can have several.

use crate::stack::{Block, entries};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Returns whether two devices belong to one mounted btrfs. The mount table names any one of them.
#[must_use]
pub fn are_mounted_together(one: &str, other: &str) -> bool {
    let found = mounted_with(one).zip(Block::named(other));
    found.is_some_and(|(devices, other)| devices.contains(&other))
}

/// Returns the devices of the mounted btrfs that has the device `name`.
#[must_use]
pub fn mounted_with(name: &str) -> Option<Vec<Block>> {
    let block = Block::named(name)?;
    entries(Path::new("/sys/fs/btrfs"))
        .map(|one| Block::listed_in(&one.join("devices")))
        .find(|devices| devices.contains(&block))
}

/// Returns the ID of a btrfs with several devices, as hexadecimal digits, and their number.
#[must_use]
pub fn read_membership(name: &str) -> Option<(String, u64)> {
    const SUPERBLOCK_OFFSET: u64 = 64 << 10;
    Block::named(name)?;
    let mut bytes = [0; 0x90];
    File::open(name)
        .ok()?
        .read_exact_at(&mut bytes, SUPERBLOCK_OFFSET)
        .ok()?;
    let (id, magic) = (&bytes[0x20..0x30], &bytes[0x40..0x48]);
    let device_count = u64::from_le_bytes(*bytes.last_chunk()?);
    let id = u128::from_be_bytes(id.try_into().ok()?);
    (magic == b"_BHRfS_M" && device_count > 1).then(|| (format!("{id:032x}"), device_count))
}
