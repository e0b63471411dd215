//! Finds a group's disks in the kernel's stack of block devices.

use quorum_core::data_disks::Disk;
use quorum_host::mounts::Table;
use quorum_host::stack::Block;
use std::fs;
use std::path::PathBuf;

/// Finds a disk, whose name may be outdated or another node's.
pub(in crate::kinds) fn block_of(disk: &Disk) -> Option<Block> {
    Block::find(&disk.name, &disk.wwid)
}

/// Returns a value that changes with each device event.
#[must_use]
pub fn device_events() -> Option<Vec<u8>> {
    fs::read("/sys/kernel/uevent_seqnum").ok()
}

/// Returns whether this host neither maps nor mounts the disk. A link such as those in `by-uuid`
/// can turn to a clone while the original is mounted.
#[must_use]
pub fn is_unused(disk: &Disk) -> bool {
    let is_used = |block: &Block| {
        let node = PathBuf::from(block.node());
        let lacks = |table: Table| table.iter().all(|one| one.is_of(&node) != Some(true));
        block.is_volume() || !Table::own().is_ok_and(lacks)
    };
    block_of(disk).is_none_or(|block| !block.and_above().iter().any(is_used))
}
