//! Inspects a block device before it is written to: a disk, partition, mapped device or loop
//! device.
//!
//! Uses only sysfs, so the device is not opened and there are no side effects.

use super::sysfs::{self, Roots};
use super::{partitions, users};
use crate::disk::Usage;
use std::path::Path;

/// The identity and current users of a block device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockDevice {
    /// The canonical device node, such as `/dev/sdb1`.
    pub node: String,
    /// Whether the device is a partition.
    pub is_partition: bool,
    /// The WWID of the disk or, for a partition, of its parent disk.
    pub wwid: Option<String>,
    /// The disk's vendor.
    pub vendor: Option<String>,
    /// The disk's model.
    pub model: Option<String>,
    /// Uses of the device on this host. For a partition, this includes uses of the whole parent
    /// disk.
    pub usages: Vec<Usage>,
}

/// Looks up the block device at `path`. Returns `None` if the kernel has no such device.
#[must_use]
pub fn block_device(path: &Path, roots: &Roots) -> Option<BlockDevice> {
    let node = std::fs::canonicalize(path).ok()?;
    let name = node.strip_prefix(&roots.dev).ok()?.to_str()?;
    let name = name.replace('/', "!");
    let dir = roots.block(&name);
    if !dir.exists() {
        return None;
    }
    let disk = partitions::disk_of_partition(&name, roots);
    let device_dir = roots.block(disk.as_deref().unwrap_or(&name)).join("device");
    let attribute = |attribute: &str| sysfs::read_text(&device_dir.join(attribute));
    Some(BlockDevice {
        node: roots.node(&name),
        is_partition: disk.is_some(),
        wwid: attribute("wwid").or_else(|| sysfs::read_text(&device_dir.join("../wwid"))),
        vendor: attribute("vendor"),
        model: attribute("model"),
        usages: users::block_usages(&name, disk.as_deref(), roots),
    })
}

/// Returns the loop devices backed by this file.
#[must_use]
pub fn loop_devices_on(file: &Path, roots: &Roots) -> Vec<String> {
    let Ok(file) = std::fs::canonicalize(file) else {
        return Vec::new();
    };
    sysfs::list_dir(&roots.sys.join("class/block"))
        .into_iter()
        .filter(|name| {
            let backing = sysfs::read_text(&roots.block(name).join("loop/backing_file"));
            backing.is_some_and(|backing| Path::new(&backing) == file)
        })
        .map(|name| roots.node(&name))
        .collect()
}
