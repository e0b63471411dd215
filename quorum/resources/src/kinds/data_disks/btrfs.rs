//! Finds the devices of a btrfs, which can have several.

use super::scan::devices_with_uuid;
use super::{Phase, run};
use crate::kinds::{Outcome, Trouble};
use quorum_host::stack::{Block, entries};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Returns all devices of the file system on the device `name`, whatever its type.
pub(super) fn devices(name: &str, phase: Phase) -> Result<Vec<String>, Trouble> {
    if let Some(devices) = mounted_with(name) {
        return Ok(devices.iter().map(Block::node).collect());
    }
    match (phase == Phase::Starting).then(|| read_id(name)).flatten() {
        Some(id) => devices_with_uuid(&id),
        None => Ok(vec![name.to_owned()]),
    }
}

/// Prepares a mount. udev has not seen the devices that another node has added.
pub(in crate::kinds) fn register_devices(name: &str) -> Outcome {
    let Some(id) = read_id(name) else {
        return Ok(());
    };
    let devices = devices_with_uuid(&id)?;
    let mut arguments = vec!["device", "scan"];
    arguments.extend(devices.iter().map(String::as_str));
    run("btrfs", &arguments).map(drop)
}

/// Returns whether two devices belong to one mounted btrfs. The mount table names any one of them.
pub(in crate::kinds) fn are_mounted_together(one: &str, other: &str) -> bool {
    let found = mounted_with(one).zip(Block::named(other));
    found.is_some_and(|(devices, other)| devices.contains(&other))
}

pub(super) fn mounted_with(name: &str) -> Option<Vec<Block>> {
    let block = Block::named(name)?;
    entries(Path::new("/sys/fs/btrfs"))
        .map(|one| Block::listed_in(&one.join("devices")))
        .find(|devices| devices.contains(&block))
}

/// Returns the ID of a btrfs with several devices, as hexadecimal digits.
fn read_id(name: &str) -> Option<String> {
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
    (magic == b"_BHRfS_M" && device_count > 1).then(|| format!("{id:032x}"))
}
