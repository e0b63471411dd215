//! Finds the partitions of a block device. They are of two kinds:
//!
//! * The kernel's own are subdirectories of their disk in sysfs, and do not claim it.
//! * A multipath map has none of those. `kpartx` maps each of its partitions as a further device,
//!   which holds the map and claims it even while it is idle.

use super::sysfs::{self, Roots};
use std::path::Path;

/// Returns the kernel's names of a disk's partitions.
pub(super) fn of(disk: &str, roots: &Roots) -> Vec<String> {
    let mut names = sysfs::list_dir(&roots.block(disk));
    names.retain(|name| roots.block(disk).join(name).join("partition").exists());
    names.extend(mappings_of(disk, roots));
    names
}

/// Returns those partitions of a disk that are mappings.
pub(super) fn mappings_of(disk: &str, roots: &Roots) -> Vec<String> {
    let mut holders = sysfs::list_dir(&roots.block(disk).join("holders"));
    holders.retain(|holder| is_mapping(holder, roots));
    holders
}

/// Returns whether a block device is the mapping of a partition.
pub(super) fn is_mapping(name: &str, roots: &Roots) -> bool {
    mapped_number(name, roots).is_some()
}

/// Returns the number of a partition in its disk's table.
pub(super) fn number(name: &str, roots: &Roots) -> Option<u32> {
    sysfs::read_number(&roots.block(name).join("partition")).or_else(|| mapped_number(name, roots))
}

/// Reads the number from a UUID such as `part1-mpath-3600`.
fn mapped_number(name: &str, roots: &Roots) -> Option<u32> {
    let uuid = sysfs::read_text(&roots.block(name).join("dm/uuid"))?;
    uuid.strip_prefix("part")?.split_once('-')?.0.parse().ok()
}

/// Returns the kernel's name of a partition's disk, or `None` if `name` is no partition.
#[must_use]
pub fn disk_of_partition(name: &str, roots: &Roots) -> Option<String> {
    let dir = roots.block(name).canonicalize().ok()?;
    if is_mapping(name, roots) {
        return sysfs::list_dir(&dir.join("slaves")).into_iter().next();
    }
    let disk = dir.parent().filter(|_| dir.join("partition").exists())?;
    sysfs::name_of(disk)
}

/// Returns the device nodes of the partition mappings that claim the block device at `node`.
#[must_use]
pub fn partition_mappings(node: &Path, roots: &Roots) -> Vec<String> {
    let name = node.canonicalize().ok();
    let name = name.as_deref().and_then(sysfs::name_of);
    let mappings = name.map_or_else(Vec::new, |name| mappings_of(&name, roots));
    mappings.iter().map(|name| roots.node(name)).collect()
}
