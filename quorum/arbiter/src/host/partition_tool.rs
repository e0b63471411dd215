//! Chooses the program that makes a quorum disk's partitions known to the kernel.

use crate::block::partitions::find_data_partition;
use std::path::Path;

/// Returns the program, unless the disk is missing or the kernel knows its data partition.
///
/// Unlike the kernel's own rescan, `partx` tolerates busy partitions and needs no GPT support in
/// the kernel. The partitions of a multipath map are further maps, which only `kpartx` creates.
#[must_use]
pub fn needed_for(disk: &Path) -> Option<&'static str> {
    let is_unknown = find_data_partition(disk).ok()?.is_none();
    for_disk(disk).filter(|_| is_unknown)
}

/// Returns the program, unless the disk is missing. Both take the options `-u` and `-d`.
#[must_use]
pub fn for_disk(disk: &Path) -> Option<&'static str> {
    let node = disk.canonicalize().ok()?;
    let is_map = node.file_name()?.to_str()?.starts_with("dm-");
    Some(if is_map { "kpartx" } else { "partx" })
}
